# What an upgrade may change for a program. Each section names the commit of a release, newest first,
# and lists the fixes of the release after it.
#
# subject   words of the changelog's entry
# why       in its place, for a released fix that the changelog does not name
# matches   regular expressions for the lines of TestOracle that the fix explains
# omits     what the generator leaves out, because the release refuses, loses or reorders messages there
# random    two clusters of the release can differ in that way too
#
# The lines about commands.txt begin with upgraded, new or ahead. A change that waits for upgrade finish
# must match only new.

- name: 3d93eed2
  rows:
    - subject: Like any replicated store, it counts among a node's `queues` and `replicas`
      matches: ['^new \w+ `(rabbitmqctl )?(status|nodes (show|list)|cluster.status)` \S+\.(queues: 9 => 10|replicas: 4 => 5)$']

- name: b0f52380
  rows:
    - subject: Offered commands end in `--cluster-id`
      matches: ['^(upgraded|new) \w+ `(losses|undo list).*\.restore: .*brokerctl undo restore .* => .*brokerctl undo restore ']

- name: 1581d0b4
  rows:
    - subject: '`rabbitmqctl delete_user` succeeds for a missing user'
      matches: ['^new \w+ `rabbitmqctl delete_user missing` status: 67 => 0$']
    - subject: accepts an empty filter or `--vhost` again
      matches: ['^\w+ \w+ `(status|cluster status|definitions export|backup create|users show|list_users|queues peek|.* --dry-run) .*=` status: 64 => 0$']
    - subject: also matches the number that 0.4.0 stored
      matches: ['`queues peek july --header zone=-01 .*: list of 0 => list of 1$']
    - subject: in RabbitMQ mode, new passwords get SHA-256
      matches:
        - '^new .*\.hash_algorithm: "brokerd_argon2id" => "rabbit_password_hashing_sha256"$'
        - '^new \w+ `definitions export stored.json` out(\[0\])?\.bytes: \d+ => \d+$'

- name: 362dbb5c
  rows:
    - subject: With `--formatter json`, RabbitMQ's tools printed prose or nothing for many commands, and other shapes
      matches:
        - '^\w+ json `rabbitmq\S+ (server_version|tls_versions|eval \S+)` out: .* => object$'
        - '^new json `rabbitmq\S+ (listeners|memory_breakdown|list_node_auth_attempt_stats|list shovel)` out.* => (object|-)$'
    - subject: '`--header zip=01235` stays text'
      matches:
        - '^new .*\.(month|phone|zip|hour): \d+ => "[0+]\d+"$'
        - '^new \w+ `definitions .* => .*"\+4930\\"'
        - '^new \w+ `rabbitmqctl list_bindings` \S+arguments.* => .*("07|"longstr")'
        - '^new \w+ `(definitions export|streams|queues list).*` out(\[0\])?\.(message_)?bytes(_ready)?: \d+ => \d+$'
    - subject: '`--argument`, `--set` and `limits set` take durations and sizes'
      matches: ['^new .*: "1h" => 3600000$', '^new .*"1w\b.* => .*"7D\b']
    - subject: refuses a repeated filter, an empty filter or `--vhost` in a command that changes something
      matches:
        - '^new \w+ `(connections close .*|permissions topic clear .*|queues (purge|redrive) \w+ --\w+)=` status: \d+ => 64$'
        - '^new .* --(name|prefix) \w+ --(name|prefix) \w+` status: 0 => 64$'
    - subject: the field `slow` of nodes
      matches: ['^new csv `(status|nodes show|rabbitmqctl status)` column (1[7-9]|[2-5]\d): "\w+" => "\w+"$']
    - subject: the disk alarm of a node with a journal begins at 128 MiB or more
      matches: ['^new .*\.disk_(min_free|free_limit): \d+ => 134217728$']

- name: 1c9494aa
  rows:
    - subject: A dead letter that a client published again was dropped as a cycle
      omits: [retry]
    - subject: MQTT subscribers get messages that they missed
      omits: [federation to sessions, filters with dots]
    - subject: A stream client's publish frame may exceed `stream.frame_max`
      omits: [large frames]
    - subject: Any negative delivery limit means none
      omits: [negative limits]
    - subject: Publishing over HTTP reported success when a full queue had refused the message
      matches: ['^http POST \S+/publish as guest status: 200 => 400$']
    - subject: Integers in its headers have 64 bits
      matches: [' from http\[.*: int(32)?\(\d\) => (int64|long)\(\d\)$']
    - subject: '`user_who_performed_action` of exchanges'
      matches: ['^http GET exchanges/.*\.user_who_performed_action: - => ']
    - subject: Bytes that are not UTF-8 are shown in base64
      matches: ['^http .* => "Not UTF-8, base64 is: ']
    - subject: were missing, as were many headers
      matches:
        - '^event queue\.policy\..* status: - => sent$'
        - '^event .*\.Headers\.\S+: - => '
        - '^event policy\.set .*\.Headers\.(definition: ".*" => -|priority: int32\(\d\) => int64\(\d\))$'
        - '^event .*\.Headers\.node: "\w{32}" => "\*"$'
    - subject: AMQP 1.0 follows RabbitMQ in `first-acquirer`, `x-delivery-count`, the keys of nested maps, MQTT's correlation data, and management answers
      matches:
        - '^amqp10 .*\.first-acquirer: true => -$'
        - '^amqp10 .*\.:x-delivery-count: - => '
        - '^(amqp10|stream) .*\.annotations\.:x-\S+\.(:[\w-]+: - => .*|[\w-]+: .* => -)$'
        - '^(amqp10|stream) \w+ from mqtt.*\.correlation-id: .* => bytes"'
        - '^amqp10 \w+ /queues/\S+ as guest encoding: '
        - '^amqp10 POST /bindings as guest status: 404 => 400$'
    - why: Reply addresses, and binary headers for STOMP, are converted as in RabbitMQ.
      matches:
        - '^(amqp10|stream) \w+ from mqtt.*\.reply-to: - => "/exchanges/'
        - '^stomp .*\.reply-to: "/reply-queue//.*" => "/'
        - '^stomp .*\.(x-)?bytes: - => "raw"$'
    - why: This release names a new quorum queue's leader only if the election has ended in time.
      random: true
      matches:
        - '^amqp10 PUT /queues/\S+ as guest response\.value0\.leader: ("\*" => -|- => "\*")$'
        - '^event queue\.created \S+-(quorum|stream)\d+ response\.Headers\.node: ("\w{32}" => ""|"" => "\w{32}")$'
