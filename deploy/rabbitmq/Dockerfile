# brokerd in place of rabbitmq:*-management; see docs/rabbitmq-mode.md. "make image" builds it.
# BASE is Debian or Ubuntu.
ARG BASE=debian:bookworm-slim
FROM ${BASE}
COPY deploy/rabbitmq/install-admin.sh /tmp/
RUN sh /tmp/install-admin.sh && rm /tmp/install-admin.sh && install -D "$(command -v rabbitmqadmin)" /usr/local/libexec/rabbitmqadmin
ARG TARGETARCH=amd64
ADD dist/brokerd_*_linux_${TARGETARCH}.tar.gz /opt/rabbitmq/sbin/
COPY deploy/rabbitmq/docker-entrypoint.sh deploy/rabbitmq/rabbitmqadmin /usr/local/bin/
COPY deploy/rabbitmq/gosu.sh /usr/local/bin/gosu
# The directories are open to all, because a container may be given any user.
RUN set -eu; \
    echo 'rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh' >>/etc/passwd; \
    echo 'rabbitmq:!:::::::' >>/etc/shadow; \
    echo 'rabbitmq:x:999:' >>/etc/group; \
    install -d -o rabbitmq -g rabbitmq -m 1777 /var/lib/rabbitmq /var/log/rabbitmq /etc/rabbitmq /etc/rabbitmq/conf.d; \
    echo 'loopback_users.guest = false' >/etc/rabbitmq/conf.d/10-defaults.conf; \
    echo '[rabbitmq_management,rabbitmq_prometheus].' >/etc/rabbitmq/enabled_plugins; \
    chown -R rabbitmq:rabbitmq /etc/rabbitmq; \
    install -d -o rabbitmq -g rabbitmq /opt/rabbitmq/plugins /usr/lib/rabbitmq/plugins; \
    echo 'brokerd loads no files from here. rabbitmq-plugins list shows what is built in.' >/opt/rabbitmq/plugins/README; \
    ln -s /opt/rabbitmq/plugins /plugins; \
    ln -s gosu /usr/local/bin/su-exec; \
    cd /opt/rabbitmq/sbin; \
    ln -s brokerd rabbitmq-server; \
    for tool in ctl -diagnostics -plugins -queues -streams -upgrade; do ln -s brokerctl "rabbitmq$tool"; done; \
    ln -s "$PWD"/broker* "$PWD"/rabbitmq* /usr/local/bin/
ENV HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_HOME=/opt/rabbitmq RABBITMQ_IMAGE_DEFAULTS=/etc/rabbitmq/conf.d/10-defaults.conf
VOLUME /var/lib/rabbitmq
EXPOSE 1883 5551 5552 5671 5672 8883 15671 15672 15673 15674 15675 15676 15677 15678 15691 15692 25672 61613 61614
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["rabbitmq-server"]
