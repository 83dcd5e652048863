# One broker with a disk of its own: kubectl apply -f sentinel.yaml
#
# Clients inside the cluster connect to sentinel-0.sentinel:9092, or to http://sentinel-http:8080.
# The namespace's network policy decides who reaches it: the broker asks nobody who they are.
#
# With TLS: mount the secret that cert-manager keeps, set SENTINEL_TLS_CERT and SENTINEL_TLS_KEY to its tls.crt and
# tls.key, and give the three probes `scheme: HTTPS`. A renewed secret is taken without a restart.
apiVersion: v1
kind: Service
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  # Headless: each broker has a name, which clients are told.
  clusterIP: None
  # Brokers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: sentinel }
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: sentinel-http
  labels: { app.kubernetes.io/name: sentinel }
spec:
  selector: { app.kubernetes.io/name: sentinel }
  ports:
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  # More than one would be brokers that do not know each other.
  replicas: 1
  serviceName: sentinel
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: sentinel }
  template:
    metadata:
      labels: { app.kubernetes.io/name: sentinel }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      automountServiceAccountToken: false
      # A stop waits up to 30 s for requests in work, then closes the logs.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: sentinel
          image: sentinel:0.2.0
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: SENTINEL_ADVERTISE, value: "$(POD_NAME).sentinel.$(POD_NAMESPACE).svc:9092" }
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: http, containerPort: 8080 }
          volumeMounts:
            - { name: data, mountPath: /data }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # A recovery after a crash may take minutes; nothing listens before it is done.
          startupProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
