# The deliberate differences from RabbitMQ. Each section becomes a table in its page of docs/:
#
#   go test ./test/differential -update
#
# matches   regular expressions for the lines of the differential test that the row explains
# loses     the messages that RabbitMQ delivers and brokerd in RabbitMQ mode does not
# protects  the right or the limit that justifies this

- name: general
  page: compatibility.md
  rows:
    - subject: per-message `expiration`
      rabbitmq: applied at the head of the queue
      brokerd: applied anywhere in the queue
      why: expired messages should not linger behind a live one or inflate the queue depth
      matches:
        - '^row expiry behind a live message: 2 => 1$'
    - subject: '`x-delivery-limit` on a classic queue'
      rabbitmq: '406; a policy with `delivery-limit` is skipped'
      brokerd: enforced; in RabbitMQ mode only as an argument or from an operator policy
      why: poison messages harm classic queues too
      loses: a message beyond the `delivery-limit` of an operator policy that matches a classic queue
      protects: 'a limit: that of the operator'
      matches:
        - '^row classic with x-delivery-limit: 406 => ok$'
    - subject: invalid `x-overflow`
      rabbitmq: '406 `invalid_overflow`'
      brokerd: the text goes on to list the modes
      why: 'there is a fourth, [`block-publish`](quotas.md#blocking-queues)'
      matches:
        - '^row invalid x-overflow: .*invalid_overflow\\"" => .*invalid_overflow: want drop-head, reject-publish, reject-publish-dlx or block-publish\\""$'
    - subject: an invalid value of an argument that RabbitMQ does not check, such as `x-consumer-timeout`
      rabbitmq: accepted
      brokerd: a warning in RabbitMQ mode, and for RabbitMQ's arguments in definitions; otherwise 406. The bounds of deduplication always give 406
      why: mistakes should be reported
    - subject: '`mandatory` direct reply to a requester that has cancelled'
      rabbitmq: dropped
      brokerd: returned with 312
      why: the reply was not delivered
    - subject: direct reply-to across vhosts
      rabbitmq: allowed
      brokerd: a reply must be published in the requester's vhost
      why: vhosts are isolated
      loses: a direct reply from another vhost
      protects: 'a right: access to the vhost'
    - subject: exchange types `x-consistent-hash`, `x-modulus-hash`, `x-random`, `x-delayed-message`, `x-recent-history`, `x-jms-topic`
      rabbitmq: '406 without a plugin'
      brokerd: built in
      why: they are widely used
      matches:
        - '^row exchange x-(consistent-hash|modulus-hash|random|recent-history): 406 => ok$'
    - subject: history of an `x-recent-history` exchange
      rabbitmq: kept in the metadata store
      brokerd: as durable as the exchange, limited to 100,000 messages and 64 MiB, and sent before `bind-ok`
      why: confirmed messages must survive, and be visible once the bind returns
      loses: the history of an exchange beyond 100,000 messages or 64 MiB
      protects: 'a limit: memory and disk'
    - subject: exchange argument `x-message-deduplication`
      rabbitmq: ignored; a plugin adds an exchange type of that name
      brokerd: any exchange can drop duplicates, across the whole cluster (see below)
      why: a publisher behind a load balancer may retry on another node
      loses: a duplicate, where `x-message-deduplication` is declared
      protects: 'a limit: the one copy that the declaration asks for'
    - subject: '`x-consumer-timeout`'
      rabbitmq: a queue argument, checked once a minute
      brokerd: 'also an argument of `basic.consume` ([11.18](behaviour.md#11-consuming)); the check interval is a tenth of the timeout, between 20 ms and a minute'
      why: short timeouts should work
    - subject: '`queue.purge` on a durable queue'
      rabbitmq: returns immediately
      brokerd: returns once the purge is on disk
      why: a crash should not undo a completed operation
    - subject: '`x-death` of a message that a client republishes'
      rabbitmq: reset
      brokerd: 'keeps counting, but the earlier deaths do not make a [cycle](behaviour.md#7-dead-letters)'
      why: retry loops written for RabbitMQ 3 use the count to stop
      matches:
        - '^\w+ classic from retry\[\d+\]\S*(x-death\[[12]\]|x-opt-deaths\.array\[[12]\]|x-first-death-queue)'
        - '^amqp10 classic from retry\S*\.:x-death\[0\]\S*: .* => -$'
    - subject: '`CC` header after dead-lettering with `x-dead-letter-routing-key`'
      rabbitmq: kept
      brokerd: removed; its keys are in `x-death`. In RabbitMQ mode, clients get it back from there, unless the message was published with that entry. Local shovels do not
      why: a stored header would route the message again
    - subject: order of headers
      rabbitmq: sorted by name
      brokerd: as published
      why: sorting would slow down every message
    - subject: '`headers` exchange: 5 and 5.0'
      rabbitmq: differ
      brokerd: match
      why: some languages have only one number type
      matches:
        - '^row 5 and 5\.0: 0 => 1$'
    - subject: '`tx.commit` after a target queue was deleted'
      rabbitmq: '506 or 406'
      brokerd: 'succeeds ([12.2](behaviour.md#12-transactions))'
      why: consistent with publishing outside a transaction
    - subject: default message size limit
      rabbitmq: '16 MiB'
      brokerd: up to 128 MiB (`amqp.max_message_size`)
      why: RabbitMQ 3 accepts messages of that size
      matches:
        - '^row message of 17 MiB: false => true$'
    - subject: AMQP 0-8 clients (before 2009)
      rabbitmq: refused
      brokerd: accepted; methods that 0-9-1 left unchanged work, but `connection.close` does not
      why: RabbitMQ 3 accepts them
      matches:
        - '^row header of 0-8: "AMQP\\x03\\x01\\x00\\x00" => a frame$'
    - subject: reply to an unknown protocol header
      rabbitmq: the AMQP 1.0 header
      brokerd: the AMQP 0-9-1 header
      why: RabbitMQ 3 replies so
      matches:
        - '^row unknown protocol header: "AMQP\\x03\\x01\\x00\\x00" => "AMQP\\x00\\x00\\t\\x01"$'
    - subject: the first messages of a connection during an alarm
      rabbitmq: wait
      brokerd: are accepted, up to one read
      why: they are in memory already
    - subject: largest frame before `connection.tune`
      rabbitmq: '8192 bytes'
      brokerd: '64 KiB'
      why: tokens can be long
    - subject: smallest `frame_max`
      rabbitmq: '8192 bytes'
      brokerd: '4096 bytes'
      why: the specification allows it, and older clients ask for it
      matches:
        - '^row frame_max 4096: false => true$'
    - subject: SASL ANONYMOUS
      rabbitmq: logs in as `guest`
      brokerd: the same in RabbitMQ mode; otherwise offered only with `amqp.anonymous_user`
      why: operators should opt in to logins without credentials
    - subject: SASL PLAIN with an authorization identity
      rabbitmq: refused
      brokerd: accepted if it is the user's own
      why: RFC 4616
      matches:
        - '^row authorization identity: false => true$'
    - subject: passive declare
      rabbitmq: needs no permission
      brokerd: needs configure, write or read permission on the name
      why: unauthorized users should not be able to probe for names
    - subject: nesting of tables and arrays
      rabbitmq: no limit
      brokerd: '502 beyond 128 levels'
      why: the decoder is recursive
      loses: a message whose headers exceed 128 levels or 131,072 values; its publisher gets an error
      protects: 'a limit: memory'
      matches:
        - '^row nested tables: true => false$'
    - subject: size of arguments
      rabbitmq: limited by the frame or request size
      brokerd: at most 1 MiB and 131,072 values (see below)
      why: each decoded value uses about 100 bytes of memory
    - subject: '`BCC` header in `basic.return`'
      rabbitmq: removed
      brokerd: the same in RabbitMQ mode; otherwise kept
      why: the publisher can send the returned message again as it is
    - subject: a client without heartbeats that reads nothing
      rabbitmq: is disconnected after 30 s
      brokerd: stays; in RabbitMQ mode only if it [holds up no other consumer](rabbitmq-mode.md#what-clients-see)
      why: what was sent without acknowledgement would be lost
    - subject: a client that stops within a message for 5 s while others wait for memory
      rabbitmq: stays connected
      brokerd: is closed with 506
      why: it would hold up the other publishers
      loses: the unconfirmed message of a stalled publisher, while memory is short
      protects: 'a limit: memory'
    - subject: '`drop-head` with priorities'
      rabbitmq: drops after each message
      brokerd: drops after each batch, so the order of the dropped messages can differ
      why: limits are checked once for a block

- name: rights
  page: compatibility.md
  rows:
    - subject: a consumer or subscription whose user loses the read permission
      rabbitmq: goes on
      brokerd: is cancelled; MQTT gets 0x87, and STOMP an ERROR that ends the connection
      loses: messages to a consumer that has lost its permission
      protects: 'a right: to read'
    - subject: a link that acts as its policymaker, who loses that tag or the vhost, or is deleted
      rabbitmq: goes on
      brokerd: stops
      loses: messages over a link whose author has lost the right to it
      protects: 'a right: to define links'
    - subject: the parameter `vhost-limits`
      rabbitmq: a policymaker may set it
      brokerd: needs an administrator
    - subject: '`Route` and `Partitions` of the stream protocol'
      rabbitmq: need no permission
      brokerd: error 16 without any permission on the exchange or on one partition
    - subject: the will of an MQTT client whose token has expired
      rabbitmq: may be published
      brokerd: is not published
      loses: a will after the expiry of its token
      protects: 'a right: to write'

- name: conversion
  page: compatibility.md
  rows:
    - subject: '`subject`, `to`, `group-sequence` and the footer of 1.0; long ids for MQTT'
      rabbitmq: dropped for other protocols
      brokerd: headers such as `x-amqp-subject`
      why: nothing is lost
      matches:
        - '^(amqp091|http|stomp|mqtt) \w+ from (amqp10|stream)\S*\.x-amqp-(subject|to|group-sequence|footer\S*): - =>'
        - '^mqtt \w+ from amqp10\S*\.user\.x-message-id: - =>'
        - '^amqp10 classic from amqp10\S*\.(subject|to|group-sequence|annotations\.:x-amqp-footer\S*): - =>'
    - subject: tables and arrays in headers that do not begin with `x-`
      rabbitmq: dropped for 1.0, and in a stream
      brokerd: kept; 1.0 has them in `x-basic-headers`
      why: nothing is lost
      matches:
        - '^(amqp10|stream) \w+ from \S*\.:x-basic-headers\.\S*: - =>'
        - '^amqp091 stream from \S*\.Headers\.(table\.k|array\[\d\]): - =>'
    - subject: a binary value of 1.0, or one in a stream, after a shovel or federation link
      rabbitmq: is a string
      brokerd: may still be binary
      why: the type is kept
      matches:
        - '^(amqp091|amqp10) classic from \S*bytes: "raw" => bytes"raw"$'
    - subject: a binary or long id of 1.0 after a shovel over 0-9-1
      rabbitmq: stays in `x-message-id` or `x-correlation-id`
      brokerd: is the property again. In RabbitMQ mode it is the annotation too, unless the shovel is local
      why: a local shovel passes the message on unconverted
      matches:
        - '^amqp10 classic from amqp10\S*\.annotations\.:x-(message|correlation)-id: \S+ => -$'
        - '^amqp10 classic from amqp10\S*\]\.(message|correlation)-id: - => ("i+"|bytes"\\x00\\xff")$'
        - '^amqp10 classic from mqtt\S*\]\.correlation-id: - => bytes"\\x00\\xff"$'
    - subject: a body of several data sections, for 1.0 after a link over 0-9-1
      rabbitmq: is one section
      brokerd: keeps its sections if the link is local
      why: 1.0 readers get the body byte for byte
      matches:
        - '^amqp10 classic from amqp10\S*\.data(0: .*more" =>|0: .*CRC.* => .*CRC|1: - => bytes"more"$)'
    - subject: a string or binary value of 1.0, for MQTT
      rabbitmq: the encoded section
      brokerd: the same in RabbitMQ mode; otherwise the plain value
      why: devices have no decoder for AMQP
    - subject: delivery mode of a transient message
      rabbitmq: '1 or absent, depending on the queue type; STOMP gets `persistent:1`'
      brokerd: the same in RabbitMQ mode, but a message of 1.0 or the stream protocol may have 1 instead of none. Otherwise as published, and STOMP gets no `persistent`
      why: both mean transient, and a stored message need not tell its protocol
      matches:
        - '^(amqp091|http) \w+ from (amqp10|stream)\S*\.(DeliveryMode|delivery_mode): - => (1|uint8\(1\))$'
        - '^stomp \w+ from (amqp10|stream)\S*\.persistent: - => "1"$'
    - subject: booleans, floats, timestamps, small integers and bytes in headers
      rabbitmq: partly dropped for STOMP and MQTT; floats have 20 decimals
      brokerd: the shortest text; in RabbitMQ mode, MQTT gets the 20 decimals
      why: nothing is lost
      matches:
        - '^(stomp|mqtt) \w+ from \S*\.(x-)?(u?byte|bytes|short|float|double|flag|time): - =>'
    - subject: a NUL in a header, for STOMP
      rabbitmq: sent
      brokerd: replaced by U+FFFD
      why: it would end the frame
      matches:
        - '^stomp .*\.x-correlation-id: \S+ => "�'
    - subject: expiry
      rabbitmq: dropped between MQTT and 1.0, and on the way to MQTT; an MQTT message with an expiry gains a `timestamp`
      brokerd: kept in every direction; the timestamp is added only in RabbitMQ mode
      why: a reader can tell how long a message is valid
      matches:
        - '^\w+ \w+ from mqtt\S*\.(ttl|[eE]xpiration): - =>'
        - '^mqtt .*\.hours: - => 10$'
        - '^\w+ \w+ from mqtt\S*\.([tT]imestamp|creation-time): (.*now in.* => -|- => .*now in.*)$'
    - subject: '`ttl` of a dead letter, for 1.0'
      rabbitmq: still shown if it was published over 0-9-1
      brokerd: removed
      why: a client or shovel that passes the message on would let it expire again
      matches:
        - '^amqp10 classic from (amqp091|stomp)\S*\]\.ttl: uint\(36000000\) => -$'
    - subject: response topic and correlation data of MQTT
      rabbitmq: '0-9-1 and STOMP get other fields from a stream than from a queue'
      brokerd: the same in RabbitMQ mode; otherwise those of a queue from both. 1.0 has the annotations `x-reply-to-topic` and `x-correlation-id` as well as the properties
      why: a reader need not know the type of the queue
      matches:
        - '^(amqp10|stream) \w+ from mqtt\S*\.:x-(reply-to-topic|correlation-id): - =>'
        - '^stomp stream from mqtt\S*\.x-correlation-id: - =>'
    - subject: '`first-acquirer` in the stream protocol'
      rabbitmq: true if another protocol has published the message
      brokerd: the same in RabbitMQ mode, unless it was published with `x-death`; otherwise not set
      why: a stream has many readers
    - subject: a value or sequence of 1.0 in 0-9-1
      rabbitmq: the body ends with the encoded footer; after a shovel, 1.0 gets `x-basic-type`
      brokerd: the footer is a header; no `x-basic-type`
      why: another brokerd behind a link would take a body with a footer for plain bytes
      matches:
        - '^(http|stomp) \w+ from (amqp10|stream)\S*\.(payload_bytes|content-length): "?\d+"? => "?\d+"?$'
        - '^(amqp091|http|stomp|mqtt) \w+ from (amqp10|stream)\S*\.([bB]ody|payload): (bytes)?"\\x00S[vw].*(\\x00Sx|CRC).* => (bytes)?"\\x00S[vw]'
        - '^amqp10 classic from amqp10\S*\.(annotations\.:x-basic-type: "amqp-1.0"|footer\.:x-sum: int\(1\)) => -$'

- name: events
  page: compatibility.md
  rows:
    - subject: '`arguments`, `client_properties`, addresses'
      rabbitmq: Erlang terms as text
      brokerd: the same in RabbitMQ mode, up to 64 KiB, where the order and the width of integers can differ and no `x-queue-type` is added; otherwise tables and plain addresses
      matches:
        - '^event .*\.Headers\.(arguments|client_properties)(\[\d+\]: "\{<<.* => (-|"\{<<.*)|: \[\] => -)$'
    - subject: nested values of parameters
      rabbitmq: tables, arrays or Erlang terms
      brokerd: JSON; in RabbitMQ mode a list of texts is an array
    - subject: '`pid`, `connection`, `channel`'
      rabbitmq: ids of Erlang processes
      brokerd: the name of the connection or channel
      matches:
        - '^event .*\.Headers\.(pid|connection|channel): "<\*.* => "'
    - subject: further headers
      brokerd: such as `node`, `operator` and `policy_name`; the event of a deletion has all headers of the creation
      matches:
        - '^event .*\.Headers\.\S+: - =>'
    - subject: empty headers, `owner_pid`, `cluster_state`, `metadata`, `consumer_count`
      rabbitmq: present
      brokerd: only in RabbitMQ mode, where `owner_pid`, an exchange's `policy` and the missing headers of TLS are empty strings, and `metadata` always has three keys
      matches:
        - '^event .*\.Headers\.\w+: "" => -$'
        - '^event .*\.Headers\.metadata: "#\{.* => "#\{'
    - subject: limits
      rabbitmq: '`name` is `limits`; those of a vhost also cause `parameter.*`'
      brokerd: 'the same in RabbitMQ mode; otherwise `name` is the vhost or user, and there is no `parameter.*`. Removing the last limit gives `*.limits.cleared`, except for a vhost over HTTP in RabbitMQ mode'
    - subject: '`vhost.updated`, `vhost.down`, `parameter.*` for operator policies, and events of the default exchange'
      rabbitmq: sent
      brokerd: sent only in RabbitMQ mode, where `vhost.down` follows the deletion at once and `vhost.updated` also stands for `vhost.tags.set`
      matches:
        - '^event vhost\.down events-all\d+ status: - => sent$'
    - subject: '`parameter.*` for a mark that is set while an exchange is deleted'
      rabbitmq: sent
      brokerd: not sent
      matches:
        - '^event parameter\.\w+ events-all\d+ status: sent => -$'
    - subject: deleting an operator policy
      rabbitmq: '`operator.policy.cleared`'
      brokerd: the same in RabbitMQ mode; otherwise `policy.cleared` with `operator`
    - subject: '`error` of a failed login'
      rabbitmq: a list of character codes
      brokerd: brokerd's own words, as such a list in RabbitMQ mode and otherwise as text
      matches:
        - '^event user\.authentication\.failure .*\.error\[\d+\]'
    - subject: federation links
      rabbitmq: have `timestamp` as an Erlang term, and `error`
      brokerd: have another `id`, and `reason`; `timestamp` and `error` only in RabbitMQ mode
      matches:
        - '^event federation\.link.*\.(id: "\w+" => "\w+"|timestamp: "\{\{.*" => "\{\{.*")$'

- name: policies
  page: compatibility.md
  rows:
    - subject: a key that the queue type does not support
      rabbitmq: the whole policy is skipped
      brokerd: the same if another policy matches; otherwise the remaining keys apply. In RabbitMQ mode (`queue.strict_policies`), those that discard messages then apply only from an operator policy
      loses: a message beyond the TTL or length in an operator policy that also has a key for another type of queue
      protects: 'a limit: that of the operator'
    - subject: patterns
      rabbitmq: PCRE
      brokerd: 'the same, with [a few exceptions](#patterns)'
    - subject: several policies match
      rabbitmq: the highest priority applies
      brokerd: the same, unless the virtual host merges policies

- name: quorum
  page: compatibility.md
  rows:
    - subject: '`x-max-priority`'
      rabbitmq: '406'
      brokerd: works as on classic queues
      matches:
        - '^row quorum with x-max-priority: 406 => ok$'
    - subject: '`priority` without `x-max-priority`'
      rabbitmq: 'two levels: two high messages (`priority` above 4) are delivered for each normal one'
      brokerd: 'ignored, unless the queue was declared with the setting `queue.quorum_priorities: two`, as in RabbitMQ mode ([8.4](behaviour.md#8-priorities)). Two differences then remain: message ages are compared in milliseconds, and a high message that is requeued to the back stays high'
    - subject: order of several requeued messages, with a delivery limit
      rabbitmq: that of the requeues
      brokerd: the original one
    - subject: requeue without a delivery limit
      rabbitmq: to the back
      brokerd: 'to the original position; to the back with `queue.quorum_requeue: back`, which RabbitMQ mode sets ([11.12](behaviour.md#11-consuming))'
    - subject: '`x-overflow: reject-publish`'
      rabbitmq: accepts one message too many, and those of a burst that are already under way
      brokerd: keeps the limit exactly, as classic queues do
      loses: a message beyond the length of a quorum queue with `reject-publish`; its publisher gets a nack
      protects: 'a limit: the length of the queue'
      matches:
        - '^load confirms beyond the limit of a quorum queue: \d+ => 0$'
    - subject: '`x-overflow: reject-publish-dlx`'
      rabbitmq: treated as `drop-head`
      brokerd: supported
      loses: the newest message of a full quorum queue with `reject-publish-dlx`, where RabbitMQ drops the oldest
      protects: 'a limit: the length of the queue'
    - subject: the default delivery limit of 20
      rabbitmq: counts `basic.nack` and `basic.recover`
      brokerd: 'counts them only in RabbitMQ mode, in a queue with a dead letter exchange. `x-delivery-count` and an explicit limit always do. With `queue.quorum_requeue: back`, a message that RabbitMQ would drop for them moves to the back'
    - subject: a consumer is lost again and again
      rabbitmq: all messages that it holds reach the delivery limit together
      brokerd: 'beyond half of the limit they are [delivered alone](retries.md#a-message-that-crashes-its-consumer), so only the one that it fails on is discarded'
      matches:
        - '^load jobs lost with the bad one at a limit of [1-9]\d*: \d+ => 0$'
    - subject: a consumer without a prefetch limit
      rabbitmq: holds at most 2,000 messages
      brokerd: has no such cap
      loses: all that a lost consumer without prefetch holds of a queue with a delivery limit of 0, where RabbitMQ drops at most 2,000
      protects: 'a limit: the one attempt that the queue allows'
      matches:
        - '^load jobs held of a quorum queue with prefetch 0: 2000 => \d{4,}$'
        - '^load jobs lost with the bad one at a limit of 0: 1999 => [2-9]\d{3}$'
    - subject: a server-named queue when the default type is `quorum`
      rabbitmq: '406'
      brokerd: created as a classic queue
    - subject: redeclaring a queue of a non-default type without `x-queue-type`
      rabbitmq: '406'
      brokerd: accepted
      matches:
        - '^row redeclare without a type: 406 => ok$'
    - subject: '`x-queue-mode`, `x-queue-version`, `x-queue-master-locator`'
      rabbitmq: not supported
      brokerd: accepted and ignored, as on classic queues
      matches:
        - '^row quorum with x-queue-mode: 406 => ok$'
    - subject: '`queue.delete` with `if-unused` or `if-empty`, exclusive consumers, `basic.qos` with `global`, `basic.get` on a queue with a single active consumer'
      rabbitmq: refused or ignored
      brokerd: work as on classic queues
      matches:
        - '^row quorum (delete if unused|with global qos): 540 => ok$'
        - '^row quorum get with a single active consumer: 405 => ok$'
    - subject: '`x-dead-letter-strategy: at-least-once`'
      rabbitmq: retries undelivered dead letters every three minutes
      brokerd: retries as soon as the target has room or a route exists
    - subject: '`x-dead-letter-strategy: at-most-once`, the default'
      rabbitmq: a dead letter is lost if its target's node is down
      brokerd: it waits for that node; only refused or unroutable dead letters are dropped
    - subject: '`x-quorum-initial-group-size`, `x-quorum-target-group-size`, policy key `target-group-size`'
      rabbitmq: set the initial and the eventual number of replicas
      brokerd: the largest applies from the start, up to 7; missing replicas are added as nodes join
    - subject: '`x-group-by`, `x-group-max-in-flight`, `x-dispatch`, `x-max-delivery-rate`'
      rabbitmq: ignored
      brokerd: '[message groups](message-groups.md), [least-busy dispatch](least-busy.md), [delivery rate](delivery-rate.md)'
    - subject: '`x-ack-lease`, the exchange `amq.lease`'
      rabbitmq: ignored, 404
      brokerd: '[leases](leases.md)'
      matches:
        - '^row exchange amq\.lease: 404 => 406$'
    - subject: '`x-delayed-retry-type`, `-min`, `-max`'
      rabbitmq: ignored
      brokerd: supported, also on classic queues

- name: http
  page: compatibility.md
  rows:
    - subject: remote requests without TLS
      rabbitmq: served
      brokerd: '403 unless `http.insecure` is set, as it is in RabbitMQ mode'
    - subject: stats of a new object
      rabbitmq: missing for up to 5 s
      brokerd: available immediately
    - subject: rates
      rabbitmq: computed from 5 s samples
      brokerd: the same; for channels and connections, computed since the previous request
    - subject: sample retention
      rabbitmq: up to a day
      brokerd: a day for virtual hosts, nodes and the overview; an hour for queues and exchanges, or less if thousands of queues are busy; none for connections and channels, in lists, or for times before a restart or failover (`brokerd/timeline` has those)
    - subject: 'traffic between objects: `incoming`, `outgoing`, `publishes`, `deliveries`'
      rabbitmq: counted with `rates_mode = detailed`
      brokerd: always empty; the [metrics](reference/metrics.md) have it
    - subject: a node's totals
      rabbitmq: up to 5 s old
      brokerd: current; up to 5 s old if the node has more than 5,000 queues and connections
    - subject: more than 1,000 requests per second, or 100 concurrent requests, from one user
      rabbitmq: served
      brokerd: delayed; refused with 429 if no place is free within 2 s
      matches:
        - '^load polls that get 429 after a wait: - => some$'
    - subject: more than 256 connections to one node (`http.max_connections`)
      rabbitmq: served
      brokerd: a new one waits, or replaces one that has sent no request for 250 ms; meanwhile a 429 comes after 0.5 s
    - subject: an invalid escape in a path, such as `%zz`
      rabbitmq: '400 without a body'
      brokerd: '400 with the text `400 Bad Request`'
    - subject: changing global parameters, or operator policies as parameters
      rabbitmq: allowed for policymakers
      brokerd: administrators only, as in the gRPC API, because they affect the whole cluster or bind the policymaker
    - subject: invalid definitions, such as a binding to a missing exchange
      rabbitmq: imported up to the error; some errors are ignored
      brokerd: '400 with the position of the error; nothing is imported'
    - subject: 'a password hash that does not fit its algorithm, or an unknown algorithm'
      rabbitmq: 'stored; the user cannot log in'
      brokerd: the same, with a warning; a hash above 1 KiB is not kept
    - subject: virtual host names
      rabbitmq: any length
      brokerd: at most 255 bytes
      matches:
        - '^row long name of a vhost: 201 => 400$'
    - subject: '`user_who_performed_action` of an exchange'
      rabbitmq: the declaring user
      brokerd: the same, or `rmq-internal` if no user is stored
    - subject: '`exchange_types`'
      rabbitmq: five, plus those of plugins
      brokerd: all built-in types
    - subject: error text for an invalid policy
      rabbitmq: RabbitMQ's wording
      brokerd: states the given value and the allowed values
      matches:
        - '^row invalid policy: "Validation failed.* => "Validation failed\\n\\npolicy: max-length: got \\"many\\", want an integer of 0 or more\\n"$'
    - subject: '`arguments` of a classic queue that was declared without a type'
      rabbitmq: 'gain `"x-queue-type": "classic"`'
      brokerd: stay as declared, because Terraform replaces a queue whose arguments change, with its messages; `type` has the type
      matches:
        - '^row arguments without a type(: - => \{\}|\.x-queue-type: "classic" => -)$'
    - subject: a refused change to a quorum queue's members
      rabbitmq: '503; `grow` and `shrink` report success'
      brokerd: the same, and the header `Warning` names a queue that has not grown. `grow` gives 400 for a node that is down or drained. A failed `shrink` gives 400, because the node may have the only copy of a queue
    - subject: '`"membership": "non_voter"`'
      rabbitmq: adds a member that never votes
      brokerd: '400, because every member votes once it has caught up'
    - subject: '`/api/queues/quorum/.../status`'
      rabbitmq: open to any API user
      brokerd: requires permissions in the vhost
    - subject: '`/api/queues/detailed`'
      rabbitmq: more fields than `/api/queues`
      brokerd: both return all fields; if a vhost is named `detailed`, the route lists its queues
    - subject: '`/api/nodes/.../memory`'
      rabbitmq: '26 categories'
      brokerd: 'the same categories, of which [five](reference/metrics.md#memory) are non-zero'
    - subject: '`/api/config/effective`'
      rabbitmq: Erlang terms
      brokerd: "[brokerd's settings](reference/configuration.md) as JSON, without secrets"
    - subject: '`/api/deprecated-features/used`'
      rabbitmq: 'those that a later release will refuse'
      brokerd: 'empty, because brokerd keeps them'
    - subject: '`/api/auth/attempts`'
      rabbitmq: '`DELETE` resets the counts; sources can be tracked'
      brokerd: '`DELETE` requires an administrator and does not reset the Prometheus metrics; sources of failed logins are in the log'
    - subject: '`/api/aliveness-test`'
      rabbitmq: only opens a channel
      brokerd: '503 only on a node that serves no clients: an unfit member of a cluster, or a node of a standby'
    - subject: '`cluster_tags`'
      rabbitmq: from the configuration
      brokerd: the same, unless the global parameter of that name is set
    - subject: '`publishers` of a quorum queue'
      rabbitmq: open channels that have published to it
      brokerd: the same, without the channels of nodes that do not answer
    - subject: "Erlang and storage internals: `/api/nodes/.../memory/ets`, `reductions`, `garbage_collection`, `storage_version`, `cached_segments`, `Machine Version`, `cowboy_opts`, `pending_raft_commands`, options of listeners, and a node's Erlang `applications`, `config_files`, `io_*` and counters of its runtime"
      rabbitmq: present
      brokerd: omitted
      matches:
        - '^http GET \S+ fields(\[0\])?\.(reductions|garbage_collection|storage_version|cached_segments|pending_raft_commands|contexts\[0\]\.(cowboy_opts|ssl_opts|ip)|listeners\[0\]\.socket_opts)\S*: \S+ => -$'
        - '^http GET nodes fields\[0\]\.(applications|config_files|context_switches|exchange_types\[0\]\.internal|gc_|io_|mem_calculation|metrics_gc|mnesia_|msg_store_|net_ticktime|queue_index_|ra_open)\S*: \S+ => -$'
    - subject: '`messages_ready_high` of a quorum queue'
      rabbitmq: messages with a priority above 4
      brokerd: 'the same if the queue has [two priorities](behaviour.md#8-priorities) or an `x-max-priority` above 4; otherwise 0'
    - subject: '`messages_ram` of a quorum queue'
      rabbitmq: always 0
      brokerd: the number of messages in memory
    - subject: '`/`'
      rabbitmq: RabbitMQ's management UI, as `text/html`
      brokerd: brokerd's management UI, as `text/html` with a charset
      matches:
        - '^row content type of the page: "text/html" => "text/html; charset=utf-8"$'
    - subject: '`/cli/rabbitmqadmin`'
      rabbitmq: serves the program
      brokerd: the same in the image, or with `http.rabbitmqadmin`; otherwise 404 that explains where to get it
      matches:
        - '^row rabbitmqadmin: 200 => 404$'
    - subject: '`/api/login`'
      rabbitmq: sets a cookie for the management UI
      brokerd: "404; [brokerd's UI](management-ui.md) has its own login route"
    - subject: request size limit
      rabbitmq: '`management.http.max_body_size`'
      brokerd: '`http.max_body`, 20 MiB by default'
    - subject: '`open_files` and `segments` of a queue'
      rabbitmq: present
      brokerd: omitted
      matches:
        - '^http GET queues\S* fields\.(open_files\S*|segments): \S+ => -$'
    - subject: '`single_active_consumer_tag` of a quorum queue without such a consumer'
      rabbitmq: a string
      brokerd: '`null`'
      matches:
        - '^http GET queues\S* fields\.single_active_consumer_c?tag: string => <nil>$'
    - subject: further fields
      brokerd: such as `messages_delayed`; `disable_stats` omits fewer
      matches:
        - '^http GET (overview|nodes|vhosts|queues|exchanges|connections|channels|consumers|federation-links)\S* (fields|as \w+ response)(\[0\])?\.\S+: - =>'
    - subject: empty values
      rabbitmq: '`[]` for a message without properties, and in some answers for no policy'
      brokerd: '`{}`, the type that these fields have otherwise'
      matches:
        - '^http .*\.(effective_policy_definition|properties): \[\] => \{\}$'
    - subject: '`disk_reads`, `disk_writes` of the overview'
      rabbitmq: messages
      brokerd: blocks that were loaded, and group commits
    - subject: '`properties_key` of a binding that was made over AMQP with integers of 32 bits'
      rabbitmq: depends on their width
      brokerd: is listed as for 64 bits; a request may have either key
      matches:
        - '^http GET .*\.properties_key: "\S*~\S+" => "\S*~\S+"$'
    - subject: '`password_hash`'
      rabbitmq: salted at random
      brokerd: another salt
      matches:
        - '^http .*\.password_hash: "\S+" => "\S+"$'
    - subject: integers in the arguments of a declaration
      rabbitmq: '64 bits'
      brokerd: '32 bits if they fit; they are compared by value'
      matches:
        - '^amqp10 .*\.arguments\.\S+: long\(-?\d+\) => int\(-?\d+\)$'

- name: tools
  page: compatibility.md
  rows:
    - subject: a command that fails
      rabbitmq: its exit codes and texts
      brokerd: '[those of `brokerctl`](brokerctl.md), which released scripts rely on'
    - subject: '`clear_vhost_limits` for a vhost without limits'
      rabbitmq: 'fails'
      brokerd: 'succeeds'
      matches:
        - '^rabbitmqctl clear_vhost_limits fails: true => false$'
    - subject: '`eval`, `remote_shell`, `encode` and other commands for Erlang'
      rabbitmq: work
      brokerd: fail and say what to use, except for [common expressions](rabbitmq-mode.md#eval)
    - subject: the text of `status`, `cluster_status`, `report` and `environment`
      rabbitmq: its layout
      brokerd: another layout; `status` and `cluster_status` end with RabbitMQ's sections, without the lines about Erlang
    - subject: columns for Erlang processes, mirrors, packets and disk operations
      rabbitmq: filled
      brokerd: empty
    - subject: strings in `arguments` that are empty or not Latin-1
      rabbitmq: lists of character codes
      brokerd: strings, which are the same terms in Erlang
      matches:
        - '^rabbitmqctl list_(queues|exchanges|bindings) text\[\d\]: ".*\[[\d,]*\].*" => ".*(\\"\\"|[^\x00-\xff])'
    - subject: an array in `arguments`, in JSON
      rabbitmq: an object with one item of each type
      brokerd: the whole array
      matches:
        - '^rabbitmqctl list_\w+ json\[\d\]\.arguments\[\d\]\[2\](\.long(str)?: .* => -|\[\d\]: - => .*)$'

- name: definitions
  page: compatibility.md
  rows:
    - subject: file size limit
      rabbitmq: '20 MB over HTTP'
      brokerd: almost 256 MiB with `brokerctl`, 512 MiB with `definitions.load`
    - subject: a restart with an unchanged file
      rabbitmq: imports it again, which restores deleted objects and former passwords
      brokerd: declares only its transient, auto-delete and expiring objects, unless you set `definitions.skip_if_unchanged = false`
    - subject: an error in the file
      rabbitmq: everything before it is imported
      brokerd: nothing is imported, and each error is reported with line, column, field and value. `brokerctl definitions import --skip-invalid` imports the rest and lists what it skipped
    - subject: a queue or exchange that exists with different properties
      rabbitmq: left unchanged, silently
      brokerd: left unchanged, with a warning
    - subject: mirroring keys (`ha-*`) in policies
      rabbitmq: refused
      brokerd: dropped with a warning; a policy with no other keys is dropped too
      matches:
        - '^row mirroring keys: 400 => 204$'
    - subject: '`default_queue_type: classic`, which RabbitMQ exports even if it was never set'
      rabbitmq: applied
      brokerd: applied, with a warning if it overrides a `quorum` default of the node or vhost. The warning appears in `brokerctl`, the log and the HTTP `Warning` header
    - subject: a binding whose source or destination is missing
      rabbitmq: skipped or an error, depending on the version
      brokerd: an error
    - subject: 'policy keys `shards-per-node`, `routing-key`'
      rabbitmq: 'the sharding plugin declares queues for them'
      brokerd: 'stored with a warning; declare and bind those queues yourself'
    - subject: policy key `queue-type`
      rabbitmq: refused as unknown, so export with `--for rabbitmq`
      brokerd: applied
      matches:
        - '^row policy key queue-type: 400 => 201$'
    - subject: MD5 password hashes
      rabbitmq: accepted
      brokerd: accepted with a warning
    - subject: vhost metadata other than description, tags, default queue type, tracing and deletion protection
      rabbitmq: kept
      brokerd: dropped with a warning
    - subject: '`metadata`, `description` and `limits` in the definitions of a single vhost'
      rabbitmq: exported, but ignored on import
      brokerd: applied on import; exported unless empty
    - subject: global parameters whose names start with `internal`
      rabbitmq: exported by older versions
      brokerd: neither imported nor exported, because they belong to the source cluster
    - subject: passwords set on the broker
      rabbitmq: hashed with SHA-256
      brokerd: the same in RabbitMQ mode, and otherwise hashed with argon2id (`brokerd_argon2id`); see below
    - subject: '`x-*` arguments of queues and exchanges declared as doubles'
      rabbitmq: mostly refused
      brokerd: whole numbers are exported as integers, so that both brokers can import them
    - subject: byte arrays, timestamps, decimals and invalid UTF-8 in arguments
      rabbitmq: fail or are altered
      brokerd: exported as strings and numbers, with a warning

- name: amqp10
  page: amqp10.md
  rows:
    - subject: a filter that cannot be obeyed
      rabbitmq: delivers every message
      brokerd: the same in RabbitMQ mode, with a warning; otherwise refuses the attach
    - subject: the first messages for a link whose credit comes with its attach
      rabbitmq: usually follow the answer after a moment
      brokerd: can arrive with the answer, so a handler may run before the call that creates the consumer returns
    - subject: a refused vhost
      rabbitmq: the socket closes after 3 s
      brokerd: '`open`, and `close` with the cause. In RabbitMQ mode, the socket of a client without properties just closes'
    - subject: '`distribution-mode` `copy`'
      rabbitmq: consumes
      brokerd: browses
    - subject: transactions; a receiver with `rcv-settle-mode` `second`
      rabbitmq: refused
      brokerd: work
    - subject: '`rejected` by a full queue'
      rabbitmq: no error
      brokerd: names the queue and the cause
      matches:
        - '^amqp10 outcome\S*: 0x25, error false => 0x25, error true$'
    - subject: annotations and count of `modified`
      rabbitmq: quorum queues only
      brokerd: classic queues too
      matches:
        - '^\w+ classic from \S*x-opt-note: - =>'
        - '^amqp10 classic from \S*\]\.delivery-count: (-|uint\(\d+\)) => its failures$'
    - subject: '`x-opt-deaths`'
      rabbitmq: first and last time
      brokerd: both are the first time, in whole seconds. In RabbitMQ mode, the newest entry has the last time, in milliseconds
    - subject: a missing permission
      rabbitmq: ends the session
      brokerd: detaches only the link, except for a management request
    - subject: a body up to 1 MiB above the size limit
      rabbitmq: exceeds `max-message-size`, so clients refuse it
      brokerd: is `rejected`, because `max-message-size` has room for the other sections
    - subject: an alarm
      rabbitmq: closes the window of every session
      brokerd: closes it after the session's next message
    - subject: '`arguments` of a queue that was declared without a type'
      rabbitmq: gain `x-queue-type`
      brokerd: stay as declared, as over HTTP
      matches:
        - '^amqp10 (GET|PUT) /queues/\S+ as \w+ response\S*\.arguments(: - => \{\}|\.x-queue-type: "classic" => -)$'
    - subject: '`GET` of a queue or of bindings'
      rabbitmq: needs no permission
      brokerd: needs those of a passive declare or a bind
      matches:
        - '^amqp10 GET /bindings\S* as reader status: 200 => amqp:unauthorized-access$'
    - subject: a wrong token in `PUT /auth/tokens`
      rabbitmq: '204, then the connection ends'
      brokerd: '403, then the connection ends'
      matches:
        - '^amqp10 PUT /auth/tokens as bearer status: (204|amqp:\S+) => (403|amqp:\S+)$'
    - subject: the text for a reserved name
      rabbitmq: its own
      brokerd: that of 0-9-1
      matches:
        - '^amqp10 PUT /exchanges/amq\.mine .*value0: '
    - subject: '`delivery-count` of a quorum queue'
      rabbitmq: leaves out the nacks and rejects with which other protocols requeue
      brokerd: the same in RabbitMQ mode; otherwise counts them, also in a dead letter
    - subject: a detach with unsettled messages of a quorum queue; `undeliverable-here` without `delivery-failed`
      rabbitmq: leave `delivery-count` as it is
      brokerd: raise it, as the end of a session and `rejected` do

- name: stomp
  page: stomp.md
  rows:
    - rabbitmq: 'with `ack:client`, an ACK covers all subscriptions of the connection'
      brokerd: only its own
    - rabbitmq: a second ACK of a message ends the connection; one after UNSUBSCRIBE is refused
      brokerd: a second ACK has no effect; one after UNSUBSCRIBE settles the message
    - rabbitmq: '`/queue/NAME` fails for an existing queue with other arguments'
      brokerd: only for a SUBSCRIBE that has queue options
    - rabbitmq: '`persistent:false` also makes a new `/queue/NAME` exclusive'
      brokerd: 'only `durable:false` does'
    - rabbitmq: backslash escapes also apply in CONNECT and in version 1.0
      brokerd: they do not, as the specification says. RabbitMQ mode tries them in a CONNECT that fails without
    - rabbitmq: a connection stays open after a failed CONNECT
      brokerd: it is closed

- name: streams
  page: streams.md
  rows:
    - subject: a confirm
      rabbitmq: written on a majority, not synced
      brokerd: synced on a majority
    - subject: consumers
      rabbitmq: need a replica on their node, and read from it
      brokerd: use any node; the leader serves all
    - subject: offsets
      rabbitmq: have gaps
      brokerd: have none, except after a [forced promotion](standby.md#when-the-primary-is-lost)
    - subject: retention
      rabbitmq: by whole segments, when a new one begins
      brokerd: continuous; `x-stream-max-segment-size-bytes` has no effect
      loses: a message of a stream beyond `max-age` or `max-length-bytes`, which RabbitMQ keeps until its segment is removed
      protects: 'a limit: the retention'
    - subject: filter values over AMQP
      rabbitmq: let some other messages through
      brokerd: exact
      loses: a message of a stream that does not match the consumer's filter
      protects: 'a limit: the filter'
    - subject: publishers of the stream protocol during an alarm
      rabbitmq: ignore a memory alarm; new ones are refused during a disk alarm
      brokerd: wait above 110% of `memory.limit`, and during a disk alarm
    - subject: a refused vhost
      rabbitmq: is reported after 3 s
      brokerd: is reported at once
    - subject: '`if-empty` on deletion'
      rabbitmq: ignored
      brokerd: ignored over AMQP; obeyed by `brokerctl` and the HTTP API
    - subject: '`rabbitmq-streams restart_stream`'
      rabbitmq: restarts the members
      brokerd: only moves the leader to `--preferred-leader-node`
    - subject: '`segments` in `stream_status` and the HTTP API'
      rabbitmq: the number of files
      brokerd: missing
    - subject: size of a publish frame
      rabbitmq: any
      brokerd: up to `amqp.max_message_size`
      loses: a publish frame of the stream protocol above `amqp.max_message_size`
      protects: 'a limit: memory'

- name: shovels-federation
  page: shovels-federation.md
  rows:
    - subject: a message from `src-queue` that reaches no queue
      rabbitmq: is lost
      brokerd: waits, and the shovel is `blocked`
    - subject: restarting a shovel from an exchange
      rabbitmq: deletes its backlog
      brokerd: keeps it
    - subject: restarting or redefining an exchange link
      rabbitmq: deletes its buffer
      brokerd: keeps it
    - subject: an exchange or queue that is its own upstream
      rabbitmq: is linked
      brokerd: the link fails, and says why
    - subject: a user with only the tag `monitoring`
      rabbitmq: can delete shovels and read their passwords
      brokerd: cannot
    - subject: files in a URI
      rabbitmq: any that the node can read
      brokerd: 'those [that the operator has named](#uris)'
    - subject: static shovels in `advanced.config`
      rabbitmq: run on each node that has them
      brokerd: become parameters of the default vhost by `links.shovels`, so each runs once in the cluster; their files may be outside `links.secrets_dir`. Only administrators read or change them, and see no passwords. Exports leave them out, as in RabbitMQ. If a dynamic shovel has the name, ` (static)` is appended
    - subject: '`federation_status`'
      rabbitmq: Erlang terms, for one node
      brokerd: a table, for the cluster
    - subject: the fields `local_connection` and `local_channel`
      rabbitmq: present
      brokerd: missing
      matches:
        - '^(http GET federation-links|event federation\.link).*\.local_(connection|channel)\S*: .* => -$'
    - subject: the entries of `x-received-from`
      rabbitmq: name the cluster
      brokerd: also have its `cluster-id`
      matches:
        - 'x-received-from\[0\]\.:?cluster-id: - =>'

- name: metrics
  page: reference/metrics.md
  rows:
    - subject: Erlang (except the uptime and the links between nodes), reductions, Mnesia, message store, queue index, `stream_segments`, internals of Ra, plugin versions
      brokerd: missing; see `go_*`, `brokerd_store_*` and `brokerd_quorum_*`
      why: brokerd has no such parts
      matches:
        - '^metric rabbitmq_(erlang_(gc|net|processes|scheduler)_\w+|\w+_reductions_total|(schema_db|msg_store|queue_index)_\w+|stream_segments) status: present => -$'
        - '^metric rabbitmq_(raft_(aer_|aux_|batches|bytes_|checkpoint|command|consistent_|dropped_|effective_|elections|entries|fetch_|forced_|invalid_|last_index|local_|max_num_|mem_|msgs_|num_)\w*) status: present => -$'
        - '^metric rabbitmq_(raft_(open_|pre_vote_|read_|release_|reserved_|rpcs_|segments|send_|snapshot_bytes|snapshot_installed|snapshots_|term_and_|wal_|write)\w*) status: present => -$'
        - '^metric rabbitmq_build_info label prometheus_'
        - '^metric erlang_(vm|mnesia)_\w+ status: present => -$'
    - subject: '`io_*_time_seconds_total`, `io_read_bytes_total`, seeks and reopens'
      brokerd: missing
      why: RabbitMQ 4.2 always reports 0
      matches:
        - '^metric rabbitmq_(io_(\w+_time_seconds|read_bytes|reopen_ops|seek_ops)_total) status: present => -$'
    - subject: '`queue_disk_reads_total`, `queue_disk_writes_total`'
      brokerd: missing; see `brokerd_store_*`
      why: the store reads and writes blocks, not single messages
      matches:
        - '^metric rabbitmq_(queue_disk_(reads|writes)_total) status: present => -$'
    - subject: '`queue_head_message_timestamp`'
      brokerd: 'only for single queues, also quorum queues. It is that of the oldest message of any priority, and comes up to 10 s late if that is only on disk'
      why: 'a sum of times means nothing, and a scrape never waits for the disk'
      matches:
        - '^metric rabbitmq_(queue_head_message_timestamp) status: present => -$'
    - subject: '`channel_acks_uncommitted`, `connection_pending_packets`, `auth_attempts_detailed_*`'
      brokerd: missing
      why: not counted
      matches:
        - '^metric rabbitmq_(channel_acks_uncommitted|connection_pending_packets) status: present => -$'
    - subject: totals of message bytes, and of persistent, in-memory and paged-out messages
      brokerd: as of the previous scrape, and 0 in the first
      why: '`/metrics` never waits for a queue'
    - subject: '`queue_consumer_capacity`, `queue_consumer_utilisation`'
      brokerd: only for single queues
      why: a sum of fractions means nothing
      matches:
        - '^metric rabbitmq_(queue_consumer_(capacity|utilisation)) status: present => -$'
    - subject: '`raft_commit_latency_seconds`'
      brokerd: '0 on followers'
      why: the leader times an entry from its proposal until it is applied
    - subject: '`queue_exchange_metrics`'
      brokerd: without messages that an exchange delays or checks for duplicates
      why: they reach their queues through an internal queue
    - subject: '`channel_exchange_metrics`, `channel_queue_metrics`'
      brokerd: 'the labels `exchange` and `queue` in [RabbitMQ mode](../rabbitmq-mode.md#answers-to-tools), for up to 1,000 of each on a channel; the rest has none'
      why: 'each pair takes memory'
    - subject: '`channel_queue_exchange_metrics`'
      brokerd: 'no label `channel`; outside RabbitMQ mode, only `queue` and `vhost`'
      why: 'a fanout would count for each channel and queue'
      matches:
        - '^metric rabbitmq_queue_messages_published_total label channel: present => -$'
    - subject: the label `channel`
      brokerd: '`<0.CONNECTION.CHANNEL>`, with channel 0 for the connection itself'
      why: there are no Erlang process IDs
    - subject: the label `queue_type` of deliveries
      brokerd: the type that the queue had when the consumer started
      why: a queue can be converted while it has consumers
    - subject: the label `erlang_version`
      brokerd: the version of Go
      why: dashboards expect the label
    - subject: names and labels of RabbitMQ 3.10, and metrics that have counted nothing yet
      brokerd: present
      why: older dashboards read them
      matches:
        - '^metric .*: - => present$'
    - subject: global counters of AMQP 1.0, MQTT and the stream protocol
      brokerd: 'count as for 0-9-1: `released` is a confirm, and so is the acceptance of QoS 0 among messages of QoS 1. Kinds of deliveries, routed messages and sizes are counted too'
      why: all protocols share the counters
      matches:
        - '^counter rabbitmq_global_messages_confirmed_total\[protocol="amqp10"\]: 4 => 6$'
        - '^counter \w+(consume_manual_ack_total\[protocol="amqp10".*|(routed_total|bytes_count)\[protocol="stream"\]): - =>'

- name: mqtt
  page: mqtt.md
  rows:
    - subject: a dot in a published topic
      rabbitmq: is delivered as `/`
      brokerd: is kept between MQTT clients; in RabbitMQ mode only for shared subscriptions, and where the subscriber's filter would not match otherwise
      matches:
        - '^mqtt session from mqtt\S*\.topic: '
    - subject: a transient message of another protocol, for a persistent session
      rabbitmq: has QoS 0
      brokerd: has the QoS of the subscription, up to 1
      matches:
        - '^mqtt session from (amqp091|amqp10|stomp|http)\S*\.qos: 0 => 1$'
    - subject: QoS 2, shared subscriptions, retained messages under wildcards and on every node
      rabbitmq: missing
      brokerd: supported
    - subject: '`+` in a filter, for a level with a dot from an MQTT client'
      rabbitmq: does not match
      brokerd: matches, as the specification says
    - subject: a clean session
      rabbitmq: has a queue
      brokerd: has none
    - subject: a delayed will
      rabbitmq: waits in a durable queue
      brokerd: needs no queue
    - subject: '`mqtt.prefetch`'
      rabbitmq: '10'
      brokerd: '1,024'
      matches:
        - '^load mqtt deliveries in flight: 10 => ([1-9]\d\d?|10[01]\d|102[0-4])$'
    - subject: a clean session that falls far behind
      rabbitmq: its queue grows, or drops messages of QoS 0
      brokerd: 'see [slow subscribers](#slow-subscribers)'
      loses: messages to a clean MQTT session that is too far behind
      protects: 'a limit: memory'
