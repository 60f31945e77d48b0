# A cluster of three nodes on one machine, with Prometheus and Grafana. It builds brokerd from source,
# and needs Docker Compose 2.23.1 or later. In this directory:
#   docker compose up -d
# The management UI is at http://127.0.0.1:15672, and clients connect to 127.0.0.1:5672, 5673 or 5674.
# The user is app, and "docker compose logs setup" shows its password.
# docs/containers.md lists the other ports, and says how to upgrade one node after the other.
# To use brokerctl on this machine, save a context. It asks for that password:
#   docker compose cp node1:/secrets/tls/ca.pem ~/compose-ca.pem
#   brokerctl config set compose --address 127.0.0.1:8672,127.0.0.1:8673,127.0.0.1:8674 --tls-ca ~/compose-ca.pem --user app --store-password
#   brokerctl config use compose
x-node: &node
  # Each node has its own image, so that building it for one does not replace the others.
  build: {context: .., target: plain}
  depends_on: {setup: {condition: service_completed_successfully}}
  restart: unless-stopped
  stop_grace_period: 30s
x-environment: &environment
  BROKERD_CONFIG: /secrets/brokerd.yaml
  BROKERD_CLUSTER_LISTEN: ":7672"
  BROKERD_CLUSTER_INITIAL: "node1:7672,node2:7672,node3:7672"
  BROKERD_DEFAULT_USER: app
  BROKERD_ADMIN_LISTEN: ":8672"
  BROKERD_ADMIN_TLS_CERT: /secrets/tls/node.pem
  BROKERD_ADMIN_TLS_KEY: /secrets/tls/node-key.pem
  # The management UI has no TLS, so its ports are published on loopback only.
  BROKERD_HTTP_INSECURE: "true"
  # To open another protocol, remove its # and add a port to each node, such as "127.0.0.1:1883:1883".
  # BROKERD_MQTT_LISTEN: ":1883"
  # BROKERD_STOMP_LISTEN: ":61613"
  # BROKERD_WEB_STOMP_LISTEN: ":15674"
  # BROKERD_WEB_MQTT_LISTEN: ":15675"
  # BROKERD_WEB_AMQP_LISTEN: ":15678"
services:
  # Writes the cluster's secret, the first password and a certificate for 127.0.0.1 to a volume, once.
  setup:
    build: {context: .., target: setup}
    network_mode: none
    environment: {SECRET: "${BROKERD_SECRET:-}", PASS: "${BROKERD_PASS:-}"}
    volumes: ["secrets:/secrets"]
    command:
      - sh
      - -ec
      - |
        random() { od -An -N"$$1" -tx1 /dev/urandom | tr -d ' \n'; }
        quoted() { printf %s "$$1" | sed "s/'/''/g; s/.*/'&'/"; }
        cd /secrets
        if [ ! -s brokerd.yaml ]; then
          umask 077
          printf 'default_pass: %s\ncluster:\n  secret: %s\n' "$$(quoted "$${PASS:-$$(random 12)}")" "$$(quoted "$${SECRET:-$$(random 32)}")" >new
          chown 65534 new
          sync new
          mv new brokerd.yaml
          sync .
          [ -n "$$PASS" ] || touch password-is-random
        fi
        if [ ! -d tls ]; then
          rm -rf new-tls
          brokerctl certs create --out new-tls --node node --days 3650 >/dev/null
          rm new-tls/ca-key.pem
          chown -R 65534 new-tls
          sync new-tls/* new-tls
          mv new-tls tls
          sync .
        fi
        if [ -n "$$SECRET" ] && ! grep -qxF "  secret: $$(quoted "$$SECRET")" brokerd.yaml; then
          echo "BROKERD_SECRET has no effect: the cluster keeps its first secret. See docs/containers.md."
        fi
        [ ! -e password-is-random ] || sed -n "s/^default_pass: '\(.*\)'/The first password of the user app is \1/p" brokerd.yaml
  # A stream port is the same inside its container, because the node tells it to its clients.
  node1:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node1, BROKERD_CLUSTER_ADVERTISE: "node1:7672", BROKERD_STREAM_LISTEN: ":5552"}
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:5552:5552", "127.0.0.1:15672:15672", "127.0.0.1:8672:8672"]
    volumes: ["node1:/data", "secrets:/secrets:ro"]
  node2:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node2, BROKERD_CLUSTER_ADVERTISE: "node2:7672", BROKERD_STREAM_LISTEN: ":5553"}
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:5553:5553", "127.0.0.1:15772:15672", "127.0.0.1:8673:8672"]
    volumes: ["node2:/data", "secrets:/secrets:ro"]
  node3:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node3, BROKERD_CLUSTER_ADVERTISE: "node3:7672", BROKERD_STREAM_LISTEN: ":5554"}
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:5554:5554", "127.0.0.1:15872:15672", "127.0.0.1:8674:8672"]
    volumes: ["node3:/data", "secrets:/secrets:ro"]
  prometheus:
    image: prom/prometheus
    configs:
      - {source: scrape, target: /etc/prometheus/prometheus.yml}
    volumes: ["./alerts.yml:/etc/prometheus/alerts.yml:ro"]
  grafana:
    image: grafana/grafana
    ports: ["127.0.0.1:3000:3000"]
    configs:
      - {source: datasource, target: /etc/grafana/provisioning/datasources/brokerd.yaml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/brokerd.yaml}
    volumes: ["./grafana:/dashboards:ro"]
configs:
  scrape:
    content: |
      rule_files: [alerts.yml]
      scrape_configs:
        - job_name: brokerd
          scrape_interval: 15s
          static_configs:
            - targets: ["node1:15672", "node2:15672", "node3:15672"]
  datasource:
    content: |
      apiVersion: 1
      datasources:
        - {name: Prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true}
  dashboards:
    content: |
      apiVersion: 1
      providers:
        - {name: brokerd, options: {path: /dashboards}}
volumes: {node1: {}, node2: {}, node3: {}, secrets: {}}
