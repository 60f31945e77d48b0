# What the packages for Debian and RPM hold. release.sh fills in what stands between @.
name: brokerd
arch: @arch@
platform: linux
version: "@version@"
version_schema: none
mtime: @time@
section: net
priority: optional
maintainer: The brokerd authors <brokerd@localhost>
description: |
  Message broker for AMQP, MQTT and STOMP, compatible with RabbitMQ
  A clustered broker in one static binary. Every RabbitMQ client works with it.
license: Apache-2.0
depends: [passwd]
overrides:
  rpm:
    depends: [shadow-utils]
contents:
  - {src: "@stage@/@arch@/brokerd", dst: /usr/bin/brokerd, file_info: {mode: 0755}}
  - {src: "@stage@/@arch@/brokerctl", dst: /usr/bin/brokerctl, file_info: {mode: 0755}}
  - {src: deploy/brokerd.yaml, dst: /etc/brokerd/brokerd.yaml, type: config|noreplace, file_info: {mode: 0640}}
  - {src: deploy/brokerd.service, dst: /usr/lib/systemd/system/brokerd.service, file_info: {mode: 0644}}
  - {src: deploy/brokerd-backup.service, dst: /usr/lib/systemd/system/brokerd-backup.service, file_info: {mode: 0644}}
  - {src: deploy/brokerd-backup.timer, dst: /usr/lib/systemd/system/brokerd-backup.timer, file_info: {mode: 0644}}
  - {src: "@stage@/man/brokerd.8.gz", dst: /usr/share/man/man8/brokerd.8.gz, file_info: {mode: 0644}}
  - {src: "@stage@/man/brokerd.yaml.5.gz", dst: /usr/share/man/man5/brokerd.yaml.5.gz, file_info: {mode: 0644}}
  - {src: "@stage@/man/brokerctl.1.gz", dst: /usr/share/man/man1/brokerctl.1.gz, file_info: {mode: 0644}}
  - {src: "@stage@/completion/brokerctl.bash", dst: /usr/share/bash-completion/completions/brokerctl, file_info: {mode: 0644}}
  - {src: "@stage@/completion/brokerctl.zsh", dst: /usr/share/zsh/vendor-completions/_brokerctl, file_info: {mode: 0644}}
  - {src: "@stage@/completion/brokerctl.fish", dst: /usr/share/fish/vendor_completions.d/brokerctl.fish, file_info: {mode: 0644}}
  - {src: deploy/prometheus.yml, dst: /usr/share/brokerd/prometheus.yml, file_info: {mode: 0644}}
  - {src: deploy/alerts.yml, dst: /usr/share/brokerd/alerts.yml, file_info: {mode: 0644}}
  - {src: deploy/grafana/brokerd.json, dst: /usr/share/brokerd/grafana.json, file_info: {mode: 0644}}
  - {src: docs/*.md, dst: /usr/share/doc/brokerd/, file_info: {mode: 0644}}
  - {src: docs/reference/*.md, dst: /usr/share/doc/brokerd/reference/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/brokerd/copyright, file_info: {mode: 0644}}
scripts:
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove
deb:
  compression: gzip
rpm:
  compression: gzip
  buildhost: brokerd
