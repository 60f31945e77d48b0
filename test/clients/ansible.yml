# Every module of Ansible's collection community.rabbitmq that works with RabbitMQ's command line tools or AMQP, each as playbooks use it. The
# modules for queues, exchanges and bindings are in ansible_topology.yml.
#
# The tools are looked for in the PATH: links to brokerctl with their names do. By hand:
#
#   BROKERCTL_DATA_DIR=DIR ansible-playbook -i localhost, -e amqp_port=5672 test/clients/ansible.yml
#
# A second run with --skip-tags once changes nothing.
- hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_python_interpreter: /usr/bin/python3
    node: rabbit
  module_defaults:
    community.rabbitmq.rabbitmq_vhost: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_user: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_policy: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_parameter: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_global_parameter: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_user_limits: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_vhost_limits: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_feature_flag: {node: "{{ node }}"}
    community.rabbitmq.rabbitmq_upgrade: {node: "{{ node }}"}
  tasks:
    - name: a virtual host that is traced
      community.rabbitmq.rabbitmq_vhost: {name: /shop, tracing: true}
    - name: a limit of its connections
      community.rabbitmq.rabbitmq_vhost_limits: {vhost: /shop, max_connections: 64}
    - name: no limits where there are none
      community.rabbitmq.rabbitmq_vhost_limits: {vhost: /, state: absent}
    - name: a user with a password, tags and permissions
      community.rabbitmq.rabbitmq_user:
        user: app
        password: secret
        update_password: always
        tags: monitoring,management
        permissions:
          - {vhost: /, configure_priv: .*, write_priv: .*, read_priv: .*}
          - {vhost: /shop, configure_priv: ^app\., write_priv: .*, read_priv: .*}
        topic_permissions:
          - {vhost: /shop, exchange: amq.topic, write_priv: ^orders, read_priv: .*}
    - name: a user who cannot log in with a password
      community.rabbitmq.rabbitmq_user: {user: certified, vhost: /shop, read_priv: .*}
    - name: limits of a user
      community.rabbitmq.rabbitmq_user_limits: {user: app, max_connections: 64, max_channels: 256}
    - name: a policy
      community.rabbitmq.rabbitmq_policy:
        name: short
        vhost: /shop
        pattern: ^orders\.
        apply_to: queues
        priority: 5
        tags: {max-length: 1000, dead-letter-exchange: amq.fanout}
    - name: a parameter
      community.rabbitmq.rabbitmq_parameter: {component: shop, name: colours, vhost: /shop, value: '["red"]'}
    - name: a global parameter
      community.rabbitmq.rabbitmq_global_parameter: {name: cluster_name, value: '"warehouse"'}
    - name: a feature flag
      community.rabbitmq.rabbitmq_feature_flag: {name: maintenance_mode_status}
    - name: a plugin
      community.rabbitmq.rabbitmq_plugin: {names: rabbitmq_prometheus, new_only: true}
    - name: a plugin whose features brokerd does not have
      community.rabbitmq.rabbitmq_plugin: {names: rabbitmq_sharding, new_only: true}
      register: sharding
      failed_when: sharding is not failed or 'no plugins' not in sharding.msg
    - name: maintenance of a node
      community.rabbitmq.rabbitmq_upgrade: {action: "{{ item }}"}
      loop: [await_online_quorum_plus_one, await_online_synchronized_mirror, drain, revive, post_upgrade]
      tags: once
    - name: a message
      community.rabbitmq.rabbitmq_publish:
        url: amqp://app:secret@127.0.0.1:{{ amqp_port }}/%2F
        queue: greetings
        body: hello
      tags: once
    - name: what must not be there
      block:
        - community.rabbitmq.rabbitmq_policy: {name: old, vhost: /shop, state: absent}
        - community.rabbitmq.rabbitmq_parameter: {component: shop, name: old, vhost: /shop, state: absent}
        - community.rabbitmq.rabbitmq_global_parameter: {name: old, state: absent}
        - community.rabbitmq.rabbitmq_user: {user: old, state: absent}
        - community.rabbitmq.rabbitmq_vhost: {name: old, state: absent}
