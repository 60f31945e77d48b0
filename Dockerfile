# Builds brokerd from this source, as an image in place of rabbitmq:*-management:
#   docker build -t brokerd-rabbitmq .
# With --target plain, the image has only brokerd and brokerctl. See docs/containers.md.
# The file uses nothing of BuildKit, so Docker's older builder and Podman can read it too.
ARG GO=golang:1.27
# BASE is Debian or Ubuntu.
ARG BASE=debian:bookworm-slim

FROM ${GO} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o /out/usr/bin/ ./cmd/... && \
    install -m 644 LICENSE /out/ && mkdir /out/data
# In a copy from Windows, the lines of scripts may end with CRLF.
RUN sed -i 's/\r$//' deploy/rabbitmq/*

# deploy/Dockerfile makes the same image of a release's programs.
FROM scratch AS plain
COPY --from=build --chown=65534:65534 /out/ /
USER 65534:65534
ENV BROKERD_DATA_DIR=/data BROKERD_AMQP_LISTEN=:5672 BROKERD_HTTP_LISTEN=:15672 BROKERCTL_DATA_DIR=/data
VOLUME /data
EXPOSE 1883 5552 5672 15672 15674 15675 15678 61613
STOPSIGNAL SIGTERM
# Without --local, the loss of one node would mark all others unhealthy.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["/usr/bin/brokerctl", "health", "--local"]
ENTRYPOINT ["/usr/bin/brokerd"]

# deploy/compose.yaml makes its secrets and certificates in this image.
FROM ${BASE} AS setup
COPY --from=build /out/usr/bin/brokerctl /usr/bin/

# deploy/rabbitmq/Dockerfile makes the same image of a release's programs.
FROM ${BASE}
COPY --from=build /src/deploy/rabbitmq/install-admin.sh /tmp/
RUN sh /tmp/install-admin.sh && rm /tmp/install-admin.sh
COPY --from=build /out/usr/bin/ /out/LICENSE /opt/rabbitmq/sbin/
COPY --from=build /src/deploy/rabbitmq/ /tmp/setup/
RUN sh /tmp/setup/setup.sh && rm -r /tmp/setup
ENV HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_HOME=/opt/rabbitmq RABBITMQ_IMAGE_DEFAULTS=/etc/rabbitmq/conf.d/10-defaults.conf
VOLUME /var/lib/rabbitmq
EXPOSE 1883 5551 5552 5671 5672 8883 15671 15672 15673 15674 15675 15676 15677 15678 15691 15692 25672 61613 61614
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["rabbitmq-server"]
