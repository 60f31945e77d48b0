# A cluster of three nodes on one machine, with Prometheus and Grafana (http://127.0.0.1:3000, admin and admin). From the root of the repository:
#   make release
#   BROKERD_SECRET=$(openssl rand -hex 32) BROKERD_PASS=... docker compose -f deploy/compose.yaml up -d
# Clients connect as the user app to any of 127.0.0.1:5672, 5673 and 5674. It needs Docker Compose 2.23.1 or later.
# Stream clients use 5552, 5553 and 5554. Each port is the same inside its container, because the node tells it to its clients.
# MQTT and STOMP are off. To open one, remove the # before its variable below, and add its port to each node: "127.0.0.1:1883:1883", "127.0.0.1:1884:1883", ...
# Upgrade one node after the other, with the same variables: make release, then docker compose -f deploy/compose.yaml up -d --build node1, and so on.
x-node: &node
  build: {context: .., dockerfile: deploy/Dockerfile}
  image: brokerd
  restart: unless-stopped
  stop_grace_period: 30s
x-environment: &environment
  BROKERD_CLUSTER_LISTEN: ":7672"
  BROKERD_CLUSTER_INITIAL: "node1:7672,node2:7672,node3:7672"
  BROKERD_CLUSTER_SECRET: "${BROKERD_SECRET:?set a secret that the nodes share}"
  BROKERD_DEFAULT_USER: app
  BROKERD_DEFAULT_PASS: "${BROKERD_PASS:?set the password of the user app}"
  # BROKERD_MQTT_LISTEN: ":1883"
  # BROKERD_STOMP_LISTEN: ":61613"
  # BROKERD_WEB_STOMP_LISTEN: ":15674"
  # BROKERD_WEB_MQTT_LISTEN: ":15675"
  # BROKERD_WEB_AMQP_LISTEN: ":15678"
services:
  node1:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node1, BROKERD_CLUSTER_ADVERTISE: "node1:7672", BROKERD_STREAM_LISTEN: ":5552"}
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:5552:5552"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node2, BROKERD_CLUSTER_ADVERTISE: "node2:7672", BROKERD_STREAM_LISTEN: ":5553"}
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:5553:5553"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment: {<<: *environment, BROKERD_NODE_NAME: node3, BROKERD_CLUSTER_ADVERTISE: "node3:7672", BROKERD_STREAM_LISTEN: ":5554"}
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:5554:5554"]
    volumes: ["node3:/data"]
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
volumes: {node1: {}, node2: {}, node3: {}}
