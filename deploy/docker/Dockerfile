# A distroless, non-root image that contains only the broker. Run from the repository root:
#
#   docker build -t sentinel -f deploy/docker/Dockerfile .
#   mkdir -m 700 private && docker run --rm sentinel secret > private/secret && chmod 644 private/secret
#   docker run -d --name sentinel -p 127.0.0.1:9092:9092 -p 127.0.0.1:8080:8080 -v sentinel:/data --stop-timeout 45 \
#     -v "$PWD/private/secret:/run/secrets/secret:ro" -e SENTINEL_SECRET_FILE=/run/secrets/secret sentinel
#   docker exec sentinel sentinel tokens create -admin
#
# The broker does not start without a secret. For local development only, -e SENTINEL_INSECURE=true replaces the secret
# and gives everyone who can reach the ports full access.
#
# The broker advertises localhost:9092. For remote clients, add -e SENTINEL_ADVERTISE=broker.example:9092, and enable TLS:
# mount a certificate that is also valid for localhost, and set SENTINEL_TLS_CERT and SENTINEL_TLS_KEY. The health check
# then needs the CA certificate in SENTINEL_TLS_CA.
FROM node:22-bookworm-slim AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY . .
RUN npm run compile && mkdir /empty

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /src/dist/sentinel /usr/local/bin/sentinel
COPY LICENSE /usr/share/doc/sentinel/LICENSE
# A new volume inherits the owner of its mount point.
COPY --from=build --chown=65532:65532 /empty /data
VOLUME /data
USER 65532:65532
ENV SENTINEL_DATA=/data \
    SENTINEL_HOST=0.0.0.0 \
    SENTINEL_ADVERTISE=localhost:9092
EXPOSE 9092 8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["/usr/local/bin/sentinel", "health"]
ENTRYPOINT ["/usr/local/bin/sentinel"]
CMD ["serve"]
