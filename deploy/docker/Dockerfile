# A distroless, non-root image that contains only the broker. Run from the repository root:
#
#   docker build -t sentinel -f deploy/docker/Dockerfile .
#   docker run -d -p 127.0.0.1:9092:9092 -p 127.0.0.1:8080:8080 -v sentinel:/data --stop-timeout 45 sentinel
#
# The broker advertises localhost:9092. For remote clients, add: -e SENTINEL_ADVERTISE=broker.example:9092
# With --tls-cert, the health check also needs the CA certificate: -e SENTINEL_TLS_CA=/certificates/ca.pem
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
# Authentication is disabled. The container has its own network, so the published ports determine who can connect.
ENV SENTINEL_DATA=/data \
    SENTINEL_HOST=0.0.0.0 \
    SENTINEL_INSECURE=true \
    SENTINEL_ADVERTISE=localhost:9092
EXPOSE 9092 8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["/usr/local/bin/sentinel", "health"]
ENTRYPOINT ["/usr/local/bin/sentinel"]
CMD ["serve"]
