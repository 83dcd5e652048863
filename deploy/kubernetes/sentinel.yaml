# A three-node cluster with one persistent volume per node. Set `image` to the image in your registry, then run:
#
#   sentinel secret | kubectl create secret generic sentinel --from-file=secret=/dev/stdin
#   ../tls/certificate.sh tls server sentinel sentinel-http localhost '*.sentinel.default.svc'
#   kubectl create secret generic sentinel-tls --from-file=tls.crt=tls/server.pem --from-file=tls.key=tls/server.key \
#     --from-file=ca.crt=tls/ca.pem
#   kubectl apply -f sentinel.yaml
#   kubectl exec sentinel-0 -- sentinel cluster status
#
# Replace `default` with your namespace. cert-manager can issue the Secret sentinel-tls instead, for the same names. The
# broker reloads a renewed certificate without a restart.
#
# Clients connect with TLS to sentinel:9092, or to https://sentinel-http:8080. Clients and Prometheus must trust ca.crt,
# and authenticate with a user or a token (see docs/authentication.md). The NetworkPolicy admits only pods of this
# namespace that have the label sentinel-client: "true", and Prometheus. It needs a network plugin that enforces policies.
apiVersion: v1
kind: Service
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  # Headless, so that each broker has its own DNS name to advertise to clients.
  clusterIP: None
  # Brokers must resolve each other's names before they can become ready.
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
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: sentinel }
  policyTypes: [Ingress, Egress]
  ingress:
    # Only brokers reach the peer port.
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: sentinel }
    # Add your ingress controller here, and the namespaces of other clients.
    - from:
        - podSelector:
            matchLabels: { sentinel-client: "true" }
      ports: [{ port: kafka }, { port: http }]
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
          podSelector:
            matchLabels: { app.kubernetes.io/name: prometheus }
      ports: [{ port: http }]
  # Add a rule for each outside service that you configure: an object store, an OIDC issuer, or push endpoints.
  egress:
    - to:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: sentinel }
    # DNS. No destination is named, because a node-local cache is not a pod.
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: sentinel }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sentinel
  labels: { app.kubernetes.io/name: sentinel }
spec:
  # Must match the number of nodes in SENTINEL_CLUSTER. Run `sentinel cluster remove` before scaling down.
  replicas: 3
  serviceName: sentinel
  # Start the pods together, because a node cannot become ready until its peers are running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: sentinel }
  template:
    metadata:
      labels: { app.kubernetes.io/name: sentinel }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/scheme: https
    spec:
      automountServiceAccountToken: false
      # Service links would set SENTINEL_HTTP_PORT to the URL of the sentinel-http Service, and startup would fail.
      enableServiceLinks: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app.kubernetes.io/name: sentinel }
      volumes:
        - name: secret
          secret: { secretName: sentinel }
        - name: tls
          secret: { secretName: sentinel-tls }
      # Shutdown waits up to 30 s for in-flight requests, then closes the logs.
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
            - { name: SENTINEL_CLUSTER, value: "sentinel-0.sentinel,sentinel-1.sentinel,sentinel-2.sentinel" }
            - { name: SENTINEL_SECRET_FILE, value: /etc/sentinel/secret }
            - { name: SENTINEL_TLS_CERT, value: /etc/sentinel-tls/tls.crt }
            - { name: SENTINEL_TLS_KEY, value: /etc/sentinel-tls/tls.key }
            # For CLI commands inside the pod.
            - { name: SENTINEL_TLS_CA, value: /etc/sentinel-tls/ca.crt }
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: http, containerPort: 8080 }
            - { name: peers, containerPort: 9094 }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secret, mountPath: /etc/sentinel, readOnly: true }
            - { name: tls, mountPath: /etc/sentinel-tls, readOnly: true }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # Crash recovery can take minutes, and the broker does not listen until it completes.
          startupProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
