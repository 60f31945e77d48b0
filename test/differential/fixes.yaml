# What an upgrade may change for a program. Each section names the commit of a release, newest first,
# and lists the fixes of the release after it.
#
# subject   words of the changelog's entry
# why       in its place, for a released fix that the changelog does not name
# matches   regular expressions for the lines of TestOracle that the fix explains
# omits     what the generator leaves out, because the release refuses, loses or reorders messages there

- name: 1581d0b4

- name: 362dbb5c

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
    - why: This release names a new quorum queue's leader only if the election has ended in time, on either cluster.
      matches: ['^amqp10 PUT /queues/\S+ as guest response\.value0\.leader: ("\*" => -|- => "\*")$']
