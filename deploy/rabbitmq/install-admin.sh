#!/bin/sh
# Installs rabbitmqadmin and its licence from the distribution's RabbitMQ package, without the server
# or Erlang. A base image that already has the program needs no network.
set -eu
command -v rabbitmqadmin && exit
work=$(mktemp -d)
cd "$work"
apt-get update -qq
# The node needs the authorities to verify a login provider.
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends python3 ca-certificates
apt-get download rabbitmq-server
dpkg-deb -x rabbitmq-server_*.deb .
install usr/bin/rabbitmqadmin /usr/local/bin/
install -D -m 644 usr/share/doc/rabbitmq-server/copyright /usr/local/share/doc/rabbitmqadmin/copyright
rm -rf "$work" /var/lib/apt/lists/* /var/cache/apt/*
rabbitmqadmin --version
