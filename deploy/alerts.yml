# What somebody has to look at. Page is for what hurts now, ticket for what will. Each rule is tested in alerts_test.yml.
groups:
  - name: brokerd
    rules:
      - alert: BrokerdNodeDown
        # A pod that is gone is no target any more: the other nodes miss it, or no target is left.
        expr: |
          up{job="brokerd"} == 0
            or on (job, namespace) max by (job, namespace) (brokerd_unreachable_nodes{job="brokerd"}) > 0
            or (absent(up{job="brokerd"}) unless absent_over_time(up{job="brokerd"}[1d]))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ with $labels.instance }}{{ . }} cannot be scraped{{ else }}A node is gone, or cut off from others{{ end }}"
          description: "The durable classic queues that it leads wait for it. See its log (journalctl -u brokerd) and brokerctl cluster status on another node; docs/runbook.md lists what keeps a node from starting."
      - alert: BrokerdNodeUnfit
        # No wait for a disk: the node has waited for store.stall_timeout already. Each node that returns is behind for a moment.
        expr: brokerd_unfit{cause!="behind"} == 1 or (brokerd_unfit == 1 and brokerd_unfit offset 1m == 1)
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is unfit to serve: {{ $labels.reason }}"
          description: "The other nodes have taken over, but its classic queues wait for it. brokerctl doctor says what to do."
      - alert: BrokerdNodeSlow
        expr: brokerd_slow == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is slowed by its {{ $labels.resource }}"
          description: "It lets other nodes lead, but its clients and classic queues are slowed. brokerctl doctor has the figures."
      - alert: BrokerdNoMajority
        expr: brokerd_metadata_has_leader == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows of no leader of the metadata"
          description: "Nothing can be declared, bound or deleted; messages go on. Start the nodes that are down, or mend the network. If a majority is lost for ever: brokerd recover, or in RabbitMQ mode rabbitmq-server recover."
      - alert: BrokerdQuorumQueuesWithoutMajority
        expr: max(brokerd_quorum_queues_without_majority) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} quorum queues or streams have no majority of their members"
          description: "Their publishers wait and then get a nack, and nothing is delivered. Start the nodes that are down: brokerctl doctor names them."
      - alert: BrokerdPublishersBlocked
        expr: max by (instance) ({__name__=~"brokerd_alarm_(memory|disk|file_descriptors)"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is short of memory, disk or file descriptors"
          description: "Publishers on all nodes wait. brokerctl status says what is short, brokerctl queues list --with-messages where it went. Consume, purge, or give the node more."
      - alert: BrokerdStoreInTrouble
        expr: brokerd_store_trouble == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot store messages or give space back"
          description: "The log says what failed, brokerctl doctor what to do. If the store is no longer writable, look at the disk and restart the node."
      - alert: BrokerdDamagedBlocks
        expr: increase(brokerd_store_damaged_blocks_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has met damaged messages"
          description: "The log names the queues and how many messages are lost. The disk is at fault: move the queues away with brokerctl nodes drain, replace it, and restore what is missing from a backup."
      - alert: BrokerdDiskFillsUp
        expr: predict_linear(brokerd_disk_free_bytes[1h], 4 * 3600) < brokerd_disk_free_limit_bytes and brokerd_disk_free_bytes > brokerd_disk_free_limit_bytes
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within four hours"
          description: "Publishers are blocked then. brokerctl queues list --with-messages shows the backlogs: add consumers, set max-length by a policy, or enlarge the disk."
      - alert: BrokerdQuorumMemberBehind
        expr: brokerd_quorum_lag_seconds > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A member of the quorum queues that {{ $labels.instance }} leads is behind"
          description: "It has missed {{ $value }} seconds and does not count until it has caught up: one more failure may stop the queues. brokerctl queues members names it; look at its disk and its network, or start it."
      - alert: BrokerdQuorumFilesDamaged
        expr: brokerd_quorum_damage_total > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found damage in its files of quorum queues or streams"
          description: "The node repairs them from the other members; brokerctl doctor shows whether it is done. Check its disk. The alert ends when the node is restarted."
      - alert: BrokerdQueueWithoutConsumers
        expr: |
          rabbitmq_queue_messages_ready > 1000
            and rabbitmq_queue_consumers{queue!=""} == 0
            and delta(rabbitmq_queue_messages_ready[15m]) > 0
            unless brokerd_stream_bytes
            unless brokerd_queue_waits_by_design == 1
            unless on (instance) brokerd_standby_role{role!="primary"}
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} grows and nobody consumes"
          description: "{{ $value }} messages wait. Start its consumers; if there are none any more, delete the queue or its bindings. Needs the job brokerd-queues."
      - alert: BrokerdMessagesWaitLong
        expr: |
          brokerd_queue_oldest_message_age_seconds > 900
            and rabbitmq_queue_consumers > 0
            unless brokerd_queue_paused == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The oldest message of queue {{ $labels.queue }} in {{ $labels.vhost }} has waited {{ $value | humanizeDuration }}"
          description: "The queue has consumers. brokerctl doctor names the cause, and the queue's page shows each consumer's time to ack. Needs the job brokerd-queues."
      - alert: BrokerdMessagesLost
        expr: increase(brokerd_messages_lost_total{unexpected="true"}[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost messages: {{ $labels.reason }}"
          description: "brokerctl losses says where and why, and brokerctl losses intend accepts a loss."
      - alert: BrokerdStreamConsumerNearRetention
        expr: |
          brokerd_stream_offset_lag > ignoring (consumer) group_left 0.8 * (brokerd_stream_next_offset - brokerd_stream_first_offset)
            and ignoring (consumer) delta(brokerd_stream_first_offset[15m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Retention of stream {{ $labels.queue }} in {{ $labels.vhost }} is catching up with {{ $labels.consumer }}"
          description: "It is {{ $value }} messages behind, in the oldest fifth of the stream. Start it or speed it up, or raise the retention. Needs the job brokerd-queues."
      - alert: BrokerdStreamConsumerMissesMessages
        expr: brokerd_stream_offset_missed > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Stream {{ $labels.queue }} in {{ $labels.vhost }} has deleted messages that {{ $labels.consumer }} has not processed"
          description: "It has missed {{ $value }} messages. Raise the retention and start it; if it is retired, run brokerctl streams delete-offset. Needs the job brokerd-queues."
      - alert: BrokerdCertificateExpires
        expr: (brokerd_certificate_expiry_timestamp_seconds or on (instance) brokerd_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "A certificate or CA of {{ $labels.instance }} expires in less than two weeks"
          description: "brokerctl doctor certificates says which one it is, and how to replace it."
      - alert: BrokerdRestartBlocked
        expr: brokerd_restart_blocked == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} would not start again"
          description: "Its configuration, a key or a certificate on disk is unusable. Do not restart it before brokerctl doctor restart finds nothing."
      - alert: BrokerdLinkDown
        expr: brokerd_link_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} link {{ $labels.name }} in {{ $labels.vhost }} is failed or blocked"
          description: "Messages wait at its source. brokerctl doctor shows the error and what to do."
      - alert: BrokerdLinkStalled
        expr: |
          brokerd_link_up == 1
            and (brokerd_link_pending_messages > 0 or brokerd_link_backlog_messages{kind="shovel"} > 0)
            and increase(brokerd_link_forwarded_total[5m]) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} link {{ $labels.name }} in {{ $labels.vhost }} is connected and moves nothing"
          description: "Its destination does not confirm, or its source does not deliver. Check both queues, then restart it with brokerctl shovels restart or brokerctl federation restart."
      - alert: BrokerdBackupFailed
        expr: max without (instance, pod) (brokerd_backup_last_failure_timestamp_seconds) > max without (instance, pod) (brokerd_backup_last_success_timestamp_seconds)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The backup of {{ $value | humanizeTimestamp }} has failed or is incomplete"
          description: "brokerctl doctor shows the cause and the last success."
      - alert: BrokerdBackupOverdue
        expr: max without (instance, pod) (brokerd_backup_last_success_timestamp_seconds) and min without (instance, pod) (brokerd_backup_overdue) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "No backup has succeeded since {{ $value | humanizeTimestamp }}"
          description: "Check the timer or job that makes them. If the cluster needs no more, run brokerctl backup forget."
      - alert: BrokerdStandbyBehind
        expr: max without (instance, pod) (brokerd_standby_lag_seconds unless brokerd_standby_rescue_pending == 1) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The standby is {{ $value | humanizeDuration }} behind"
          description: "A promotion would lack the messages of that time. brokerctl standby status names the error and the queues that lag."
      - alert: BrokerdStandbyKeepsLosses
        expr: max without (instance, pod) (brokerd_standby_kept_queues) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The standby keeps what the primary has lost of {{ $value }} queues"
          description: "Run brokerctl standby hand-back on the standby. Until then, new messages of those queues may have no copy."
      - alert: BrokerdStandbyRescuePending
        expr: max without (instance, pod) (brokerd_standby_rescue_pending) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A former primary may hold messages that its successor lacks"
          description: "Run brokerctl standby rescue there, and then brokerctl standby follow. If it is gone for good, run brokerctl standby detach on the successor."
