# An application's objects, by the modules of community.rabbitmq. Those for exchanges, queues and bindings use the HTTP API.
# TestAnsibleTopology plays this on a node in RabbitMQ mode.
- hosts: localhost
  connection: local
  gather_facts: false
  collections: [community.rabbitmq]
  vars:
    ansible_python_interpreter: /usr/bin/python3
    topology: present
    http: &http {login_host: 127.0.0.1, login_user: app, login_password: secret, vhost: shop, state: "{{ topology }}"}
  tasks:
    - rabbitmq_plugin: {names: rabbitmq_stomp, new_only: true}
    - rabbitmq_plugin: {names: rabbitmq_mqtt, state: disabled}
    - rabbitmq_vhost: {name: shop}
    - rabbitmq_user: {user: app, password: secret, tags: management, vhost: shop, configure_priv: .*, write_priv: .*, read_priv: .*}
    - rabbitmq_policy: {name: short, vhost: shop, pattern: ^orders, tags: {max-length: 1000}}
    - tags: topology
      block:
        - rabbitmq_exchange: {<<: *http, name: events, type: topic, arguments: {alternate-exchange: amq.fanout}}
        - rabbitmq_queue: {<<: *http, name: orders, message_ttl: 60000, dead_letter_exchange: amq.fanout, arguments: {x-queue-type: quorum}}
        - rabbitmq_binding: {<<: *http, name: events, destination: orders, type: queue, routing_key: placed.#}
