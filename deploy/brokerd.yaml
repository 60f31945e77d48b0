## Example configuration of brokerd: every key with its default. To change one, remove the # before it.
## docs/reference/configuration.md says which values are allowed.
## Directory of everything that survives a restart. Created if it does not exist.
#data_dir: ./brokerd-data

node:
## Name of this node for people. It may change: the node's identity is in the data directory.
#  name: the host name
## In a pod, the name of its machine. The node then takes the tag zone from that machine's label topology.kubernetes.io/zone. The service account must be allowed to get nodes.
#  kubernetes_node: ""
## Labels of this node, each as KEY=VALUE. /api/overview shows them as node_tags.
#  tags: []
## Availability zone or rack of this node. Voters and replicas are spread over the zones. If it is empty, the tag zone of node.tags applies.
#  zone: ""

amqp:
## Addresses to accept AMQP connections on. IPv6 addresses in brackets and, in YAML, in quotes: "[::1]:5672". An empty host means every interface; port 0 lets the system choose. Where the machine has no IPv6, [::1] is left out. The list may be empty only with amqp.tls.listen.
#  listen: ['127.0.0.1:5672', '[::1]:5672']
## SASL mechanisms that clients may log in with. EXTERNAL is offered only to a client that has shown a certificate, and ANONYMOUS only with amqp.anonymous_user.
#  mechanisms: [AMQPLAIN, PLAIN, EXTERNAL, ANONYMOUS]
## The server property product. Some clients switch features by it.
#  product: RabbitMQ
## The server property version. Some clients switch features by it. From 4.3.0 on it also selects [the behaviour of RabbitMQ 4.3](rabbitmq-4.3.md).
#  version: 4.2.0
## Treat the clients of all protocols [as RabbitMQ does](rabbitmq-mode.md#what-clients-see) where brokerd would choose otherwise.
#  like_rabbitmq: false
## Channels per connection.
#  channel_max: 2047
## Largest frame that is offered to clients.
#  frame_max: 128KiB
## Heartbeat interval that is offered to clients.
#  heartbeat: 60s
## Time a client has to open its connection.
#  handshake_timeout: 10s
## Time a consumer may take to acknowledge a delivery. Its channel is closed when it takes longer, up to a minute later, and what is not acknowledged goes back to the queue.
#  consumer_timeout: 30m
## User of the clients that log in without credentials (SASL ANONYMOUS). Without one the mechanism is not offered. loopback_users applies.
#  anonymous_user: ""
## Password of that user.
#  anonymous_pass: ""
## Client connections of this node at a time.
#  max_connections: 65535
## Largest message body. Unless it is set, no more than an eighth of memory.limit, but 16MiB in any case.
#  max_message_size: 128MiB
## Bytes of deliveries waiting to be written to one connection. A consumer behind a full outbox gets nothing more until the client reads.
#  outbox_bytes: 1MiB
## Bytes that one connection has published and no queue has taken yet. A connection over it is not read until it falls.
#  inflight_bytes: 16MiB
## CPU share of all publishers without confirms while their queues' consumers lag, and at least as many publishers as there are processors are always busy. A higher share takes in more messages and delivers fewer. With 100%, publishers never wait for consumers.
#  publisher_share: 5%
  tcp:
## TCP_NODELAY of client sockets.
#    nodelay: true
## SO_RCVBUF of client sockets. A fixed size bounds what a distant client can send: at 100 ms there and back, 256KiB is some 3 MB/s.
#    rcvbuf: "0"
## SO_SNDBUF of client sockets. A fixed size bounds what a distant client can receive.
#    sndbuf: "0"
## TCP keepalive interval of client sockets.
#    keepalive: 30s
  tls:
## Addresses to accept AMQP over TLS on, usually port 5671. Needs amqp.tls.cert and amqp.tls.key.
#    listen: []
## File with the certificate chain in PEM, the node's certificate first. The files of amqp.tls are read again when they change; connections stay.
#    cert: ""
## File with the private key of the certificate in PEM. It may be the certificate's file.
#    key: ""
## Password of the key, if that is encrypted.
#    key_password: ""
## PEM file with the CAs that client certificates are verified against. Its intermediates complete the node's own chain.
#    ca: ""
## Whether clients are asked for a certificate. request: they may show one, and it must be good then. require: they must. Those who have shown one can log in without a password, with SASL EXTERNAL.
#    client_certs: none
## How many intermediate CAs may stand between a client's certificate and one in ca. -1 means any number.
#    max_intermediates: -1
## File with revocation lists for client certificates in PEM or DER, or a directory of such files named *.crl, *.pem or *.r0.
#    crl: ""
## With crl, which certificates need a current list of their issuer: all of a client's chain, only its own, or none.
#    crl_check: chain
## Oldest version of TLS that is accepted.
#    min_version: "1.2"
## Newest version of TLS that is accepted.
#    max_version: "1.3"
## Allowed cipher suites, by IANA's or OpenSSL's names. Empty: Go's choice.
#    ciphers: []
## The name in a client's certificate that is its user for SASL EXTERNAL: the common name, the distinguished name of the whole subject as RabbitMQ writes it (CN=orders,O=Example), or the first alternative name of a kind.
#    user_from: cn
  proxy_protocol:
## Addresses of proxies that speak the PROXY protocol, version 1 or 2, on the listeners for clients. Connections from there must begin with its header and count as coming from the address in it; connections from elsewhere must not.
#    trusted: []
## The listeners on which those proxies speak it.
#    listeners: [amqp, stream, mqtt, stomp, web_amqp, web_mqtt, web_stomp]

stream:
## Addresses to accept stream protocol clients on, usually port 5552. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Largest frame that is offered to stream clients. Only a publish may exceed it.
#  frame_max: 1MiB
## Heartbeat interval that is offered to stream clients.
#  heartbeat: 60s
## Whether the stream protocol refuses a message whose user-id names another user, as the other protocols do.
#  check_user_id: false
## Host that stream clients are told to connect to. All nodes may name the same load balancer. Empty: the host that each client has reached, as far as its connection shows.
#  advertised_host: ""
## Port that stream clients are told to connect to. 0: the port that each client has reached.
#  advertised_port: 0
  tls:
## As stream.listen, with the certificate and the other settings of amqp.tls; usually port 5551.
#    listen: []
## Host that stream clients with TLS are told to connect to. Empty: the server name in each client's TLS handshake, else as without TLS.
#    advertised_host: ""
## Port that stream clients with TLS are told to connect to. 0: the port that each client has reached.
#    advertised_port: 0

mqtt:
## Addresses to accept MQTT clients on, usually port 1883. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Virtual host of MQTT clients that choose none. Empty: default_vhost.
#  vhost: ""
## Topic exchange that carries the messages of MQTT clients. It must exist in their virtual hosts.
#  exchange: amq.topic
## Whether MQTT clients without credentials log in as amqp.anonymous_user, if that is set.
#  allow_anonymous: true
## Whether a:b is a user name, instead of the user b in the virtual host a.
#  ignore_colons_in_username: false
## Whether a forbidden PUBLISH ends the connection. If not, the message is dropped, which only clients of MQTT 5 can be told.
#  disconnect_on_unauthorized: true
## Longest time for which a session outlasts its connection. Sessions of MQTT 3 that are not clean last this long.
#  max_session_expiry: 24h
## Keep-alive interval for clients of MQTT 5 that ask for a longer one, or for none.
#  max_keep_alive: "0"
## Largest packet that a connected MQTT client may send.
#  max_packet_size: 16MiB
## Largest CONNECT packet, with its will and password.
#  max_connect_size: 128KiB
## Unacknowledged messages of QoS 1 and 2 that an MQTT client is sent, unless its Receive Maximum is lower.
#  prefetch: 1024
## Unacknowledged messages of QoS 1 and 2 that a client of MQTT 5 may send.
#  receive_maximum: 65535
## Topic aliases of a connection in each direction.
#  topic_alias_maximum: 16
## Between MQTT clients, . also matches /, and a level * is a wildcard, as in RabbitMQ.
#  match_routing_keys: false
## A topic such as spBv1.0/a has the routing key spBv1___0.a, and the reverse, as with RabbitMQ's setting.
#  sparkplug: false
## Subscriptions of one MQTT session. Their filters may have 256 bytes on average.
#  max_subscriptions: 10000
## Size of the retained messages of one virtual host, which are held in memory.
#  max_retained_bytes: 64MiB
## Memory for the retained messages, wills and waiting QoS 2 messages of all virtual hosts together.
#  max_store_memory: "0"
## Accept passwords even if amqp.mechanisms lacks PLAIN, as RabbitMQ does.
#  always_passwords: false
  tls:
## As mqtt.listen, with the certificate and the other settings of amqp.tls; usually port 8883.
#    listen: []
## Whether an MQTT client without credentials logs in as the user of its certificate; see amqp.tls.user_from.
#    cert_login: false
## The name in a client's certificate that its client id must equal.
#    client_id_from: none

stomp:
## Addresses to accept STOMP clients on, usually port 61613. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Virtual host of STOMP clients that send no host header. Empty: default_vhost.
#  vhost: ""
## User of STOMP clients that send no credentials. Empty: they are refused. loopback_users applies.
#  default_user: guest
## Password of that user.
#  default_pass: guest
## A client with a certificate and no login header is the user that amqp.tls.user_from finds in the certificate.
#  cert_login: false
## A client may omit CONNECT. It then speaks STOMP 1.0, as the default user or that of its certificate.
#  implicit_connect: false
## Exchange of /topic destinations. It is not created.
#  topic_exchange: amq.topic
## A NACK without a requeue header returns the message to its queue. Otherwise the message is dropped or dead-lettered.
#  nack_requeue: true
## Largest frame that a STOMP client may send.
#  frame_max: 4MiB
## Largest frame before the login.
#  max_connect_size: 100KiB
## Leave the server header out of CONNECTED.
#  hide_server: false
## Accept passwords even if amqp.mechanisms lacks PLAIN, as RabbitMQ does.
#  always_passwords: false
  tls:
## As stomp.listen, with the certificate and the other settings of amqp.tls; usually port 61614.
#    listen: []

web_amqp:
## Addresses to accept AMQP over WebSockets clients on, usually port 15678. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Path in the URL of the WebSocket.
#  path: /ws
## If set, only these web pages may connect. They are trusted as those of websocket.origins are.
#  allow_origins: []
  tls:
## As web_amqp.listen, with the certificate and the other settings of amqp.tls; usually port 15677.
#    listen: []

web_mqtt:
## Addresses to accept MQTT over WebSockets clients on, usually port 15675. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Path in the URL of the WebSocket.
#  path: /ws
## If set, only these web pages may connect. They are trusted as those of websocket.origins are.
#  allow_origins: []
  tls:
## As web_mqtt.listen, with the certificate and the other settings of amqp.tls; usually port 15676.
#    listen: []

web_stomp:
## Addresses to accept STOMP over WebSockets clients on, usually port 15674. The settings of amqp for logins, limits, sockets and proxies apply to them too.
#  listen: []
## Path in the URL of the WebSocket.
#  path: /ws
## If set, only these web pages may connect. They are trusted as those of websocket.origins are.
#  allow_origins: []
## Type of the WebSocket messages that carry STOMP frames. A frame that is not valid UTF-8 is always binary.
#  frames: text
## A client that sends no STOMP credentials logs in with the basic authentication of its WebSocket request.
#  http_login: false
  tls:
## As web_stomp.listen, with the certificate and the other settings of amqp.tls; usually port 15673.
#    listen: []

websocket:
## Web pages that are trusted like other clients, beside those from localhost. Any other page needs a password or token of its own, and cannot be one of loopback_users. * lifts only the first of these rules.
#  origins: []
  tls:
## File with a certificate chain in PEM that WebSocket listeners use in place of amqp.tls.
#    cert: ""
## As amqp.tls.key.
#    key: ""
## As amqp.tls.key_password.
#    key_password: ""
## As amqp.tls.ca.
#    ca: ""
## As amqp.tls.client_certs.
#    client_certs: none
## As amqp.tls.max_intermediates.
#    max_intermediates: -1
## As amqp.tls.crl.
#    crl: ""
## As amqp.tls.crl_check.
#    crl_check: chain
## As amqp.tls.min_version.
#    min_version: "1.2"
## As amqp.tls.max_version.
#    max_version: "1.3"
## As amqp.tls.ciphers.
#    ciphers: []

admin:
## Address of the admin API (gRPC) for users with the tag administrator, monitoring, policymaker or management. The local administrator reaches it by the Unix socket admin.sock in data_dir in any case. An address beyond loopback needs admin.tls.cert, or admin.insecure.
#  listen: 127.0.0.1:8672
  tls:
## File with the certificate chain of the admin API in PEM, the node's certificate first. The files are read again when they change.
#    cert: ""
## File with the private key of the certificate in PEM.
#    key: ""
## PEM file with the CAs whose client certificates are accepted instead of a password: the common name is the user.
#    client_ca: ""
## Give [RabbitMQ's answers](rabbitmq-mode.md#answers-to-tools) in the HTTP API, in its tools and in metrics, where brokerd has others of its own. RabbitMQ mode sets it.
#  like_rabbitmq: false
## Serve the admin API beyond loopback without TLS, so that passwords cross the network as they are. For private networks.
#  insecure: false

http:
## Address to serve HTTP on: the management UI, /metrics and /metrics/per-object for Prometheus, /health/live and /health/ready, /debug/pprof for administrators on this machine, and below /api the management API of RabbitMQ.
#  listen: 127.0.0.1:15672
## Path of the management UI and its API, for a reverse proxy that passes the path on.
#  path_prefix: ""
  tls:
## A second address for HTTP, with TLS. http.listen then serves without TLS.
#    listen: ""
## File with the certificate chain of http.listen in PEM, the node's certificate first. Everything there is served by TLS then. The files are read again when they change.
#    cert: ""
## As amqp.tls.key.
#    key: ""
## As amqp.tls.key_password.
#    key_password: ""
## As amqp.tls.ca.
#    ca: ""
## As amqp.tls.client_certs.
#    client_certs: none
## As amqp.tls.max_intermediates.
#    max_intermediates: -1
## As amqp.tls.crl.
#    crl: ""
## As amqp.tls.crl_check.
#    crl_check: chain
## As amqp.tls.min_version.
#    min_version: "1.2"
## As amqp.tls.max_version.
#    max_version: "1.3"
## As amqp.tls.ciphers.
#    ciphers: []
## Serve /api and the management UI to other machines without TLS, so that passwords cross the network as they are. For private networks.
#  insecure: false
## Where pages may come from that use /api in a browser, beside those of the node itself (CORS).
#  origins: []
## File that anybody may download as /cli/rabbitmqadmin. The image for RabbitMQ mode serves its own copy of that program.
#  rabbitmqadmin: ""
## Largest request to /api, such as a message or a file with definitions.
#  max_body: 20MiB
## Connections of each HTTP listener. A further one replaces an idle one, or waits.
#  max_connections: 256
## How long a login to the management UI lasts.
#  session_timeout: 12h
## Headers of every response, such as [{name: Strict-Transport-Security, value: max-age=31536000}].
#  headers: ""

metrics:
## Address that serves /metrics and the paths below it, without TLS, in place of http.listen.
#  listen: ""
  tls:
## A further address that serves only the metrics, with TLS.
#    listen: ""
## File with the certificate chain of metrics.tls.listen in PEM. The files are read again when they change.
#    cert: ""
## As amqp.tls.key.
#    key: ""
## As amqp.tls.key_password.
#    key_password: ""
## As amqp.tls.ca.
#    ca: ""
## As amqp.tls.client_certs.
#    client_certs: none
## As amqp.tls.max_intermediates.
#    max_intermediates: -1
## As amqp.tls.crl.
#    crl: ""
## As amqp.tls.crl_check.
#    crl_check: chain
## As amqp.tls.min_version.
#    min_version: "1.2"
## As amqp.tls.max_version.
#    max_version: "1.3"
## As amqp.tls.ciphers.
#    ciphers: []
## Another name for /metrics on metrics.listen and metrics.tls.listen.
#  path: /metrics
## As http.max_connections, for those listeners.
#  max_connections: 256
## Answer /metrics as /metrics/per-object.
#  per_object: false

store:
## When messages are synced to disk. always: before they are confirmed. interval: every store.interval, so that a crash of the machine may lose confirmed messages. os: when the operating system does.
#  sync: always
## Time between syncs with store.sync: interval.
#  interval: 100ms
## Free disk space below which publishers are blocked. At least 64MiB apply, or 128MiB with quorum queues or streams: the node needs that much to empty its queues. On a volume below 1GiB, these figures and the default are lower.
#  min_free: 256MiB
## Pause between slow background passes that verify the stored messages and metadata, so that damage is found before the data is needed.
#  scrub_interval: 6h
## Time after which a disk that does not finish a write counts as hung. A node whose disk hangs or fails is not ready, and leaves its clients, quorum queues and streams to the other nodes until the disk works again.
#  stall_timeout: 8s

memory:
## Memory that a percentage in memory.limit refers to.
#  total: "0"
## Memory of the process, in percent of the machine (or of the container's limit, if that is less) or as a size. A percentage follows a container that is resized. 0% blocks all publishers. The soft limit of the Go runtime is up to 32 MiB lower, unless GOMEMLIMIT is set.
#  limit: 60%

queue:
## Message memory of one queue; what is beyond is paged to disk.
#  resident_bytes: 32MiB
## Type of a new queue for which neither x-queue-type nor its virtual host says one. quorum queues have copies on several nodes. Queues that are exclusive, transient, auto-delete or named by the broker are classic in any case.
#  default_type: classic
## Priorities of a new quorum queue without x-max-priority. none keeps the order. two is what RabbitMQ 4.2 does: it delivers two messages with a priority above 4 for each other one. A queue keeps the value of the node that declared it.
#  quorum_priorities: none
## Where a quorum queue without a delivery limit puts a requeued message. front keeps the order. back is what RabbitMQ 4.2 does: a message that always fails does not hold up the others.
#  quorum_requeue: front
## A policy that RabbitMQ would skip, because it has a key for another type of queue, sets no TTL, expiry, length or delivery limit.
#  strict_policies: false

quorum:
## Number of nodes that have a copy of a new quorum queue or stream that does not say it by x-quorum-initial-group-size or x-initial-cluster-size. If there are fewer nodes, all have one.
#  group_size: 3
## How long a message for a quorum queue or stream waits while no majority of its nodes can be reached, until its publisher gets a nack. The commit of a transaction waits as long, and fails then. Unless this is set, both wait for cluster.silence_timeout while a node is silent.
#  publish_timeout: 30s
## How long a node with copies of quorum queues or streams cannot be reached until another one gets them, if there is one.
#  replace_after: 10m
## After a power cut, how long a member waits to compare its log with all other members before it trusts its own. Unless you set this, a majority waits only 3 s for nodes that do not run.
#  recovery_wait: 30s
## Memory for what this node has sent to the followers of its quorum queues and streams, but not yet synced itself. When it is full, confirms wait for this node's disk.
#  max_unsynced: 32MiB

cluster:
## Name of the cluster while the global parameter cluster_name is not set. Without either it is the node name that comes first in the alphabet.
#  name: ""
## Labels of the cluster, each as KEY=VALUE. /api/overview shows them while the global parameter cluster_tags is not set.
#  tags: []
## Address for the other nodes of the cluster: Raft and the links on which messages travel. On an address that is not loopback it needs cluster.secret or cluster.tls.
#  listen: 127.0.0.1:7672
## Address at which the other nodes reach cluster.listen. It may change from one start to the next.
#  advertise: ""
## Members of a running cluster that this node joins at its first start. One that can be reached is enough.
#  join: []
## The first members of a new cluster, the same list on each of them: the first one makes the cluster, once it sees more than half of the list and none of it is in a cluster already, and the others join it. They may be started in any order.
#  initial: []
## If set, the first node of cluster.initial that can be reached founds the cluster after this time, even alone. It is for nodes that are started only when the one before is healthy, so a member that waits for a majority after a restart also answers ping. New nodes that cannot reach each other for this long found separate clusters.
#  initial_wait: "0"
## A DNS name that has the addresses of all nodes, ready or not, and their cluster port. A new node joins a cluster that it finds there or in cluster.initial. Otherwise the first node of that list, or else the one whose address sorts first, founds it, but only once all addresses and at least cluster.target_size nodes answer.
#  discover: ""
## Number of running nodes that the health check reached-target-cluster-size expects, if that is more than cluster.initial lists.
#  target_size: 0
## Shared by all nodes of a cluster, who prove to each other that they know it without sending it.
#  secret: ""
## The secret that cluster.secret replaces, none if there was none. Set it only while the nodes are changed one after the other: those that have it are taken for members, too.
#  former_secret: ""
  tls:
## PEM file with the CAs whose certificates other nodes must have. Set all three of cluster.tls, or none.
#    ca: ""
## PEM file with the certificate of this node, for links in both directions.
#    cert: ""
## PEM file with the private key of cluster.tls.cert.
#    key: ""
## Password of the key, if that is encrypted.
#    key_password: ""
## Links to nodes without cluster.tls go without it. Set it only while TLS is switched on or off, node after node.
#    optional: false
## Even out leaders and replicas after a rollout or a new node, one move at a time. The value of the metadata leader applies.
#  auto_balance: false
## Which node leads a new queue that does not say it by x-queue-leader-locator or a policy. client-local: the one that the client is connected to. balanced: the one that leads the fewest.
#  queue_leader_locator: client-local
## Time without a sign of life after which a node counts as hung or cut off. Its quorum queues and the metadata then get other leaders, or a third node relays its traffic if only one link is cut. Raft's timeouts follow it. For distant nodes set at least ten round trips.
#  failure_timeout: 1.5s
## This node counts as slow, and lets others lead, if its disk, network or CPU takes three times as long as theirs plus this margin. On a distant node that is meant to lead, set it above the round trip.
#  slow_margin: 10ms
## How long a node with an empty data directory and cluster.secret or cluster.tls, but without cluster.join and cluster.initial, waits before it founds a cluster. If a cluster looks for a member of its name at its address meanwhile, it joins that instead.
#  founding_wait: 2s
## Time after which a node whose process has ended counts as down, and its exclusive and transient queues are deleted. Until then, clients that declare or consume its queues wait. A node that hangs or is cut off gets cluster.silence_timeout, but at least this time plus five seconds.
#  node_timeout: 5s
## How long a node that hangs, is cut off or is unfit is awaited, unless its process is known to have ended. It keeps its queues, their consumers stay, and publishes to them are held. Classic queues on other nodes keep its consumers. Quorum queues and shovels fail over regardless.
#  silence_timeout: 1m
## How long a client's request for a durable classic queue waits if the queue's node has crashed, or has been silent for cluster.silence_timeout. It then gets 404. A request waits as long for a quorum queue or stream whose members all run but have no leader yet.
#  queue_wait: 1m
## Time a topology change (a declare, a bind) may take before the client gets an error.
#  commit_timeout: 5s

definitions:
## Definitions to import before clients are served: a JSON file as RabbitMQ exports it, a YAML file, or a directory whose *.json files, or else its YAML files, are taken together. A mistake in them stops the start. A new cluster that gets another administrator this way does not keep default_user.
#  load: ""
## Where to fetch the definitions, in place of definitions.load. If that fails, a cluster that is in use goes on with the last good copy, and a new one does not start.
#  url: ""
  tls:
## PEM file of the CAs that sign the server's certificate; empty for the system's.
#    ca: ""
## PEM file of a client certificate.
#    cert: ""
## PEM file of its key.
#    key: ""
## Password of the key, if that is encrypted.
#    key_password: ""
## Allowed cipher suites, by IANA's or OpenSSL's names. Empty: Go's choice.
#    ciphers: []
## Name in the server's certificate, if it is not the host of the URL.
#    server_name: ""
## Oldest version of TLS that is accepted.
#    min_version: "1.2"
## Accept any certificate from the server.
#    insecure: false
## A new cluster keeps only the users of definitions.load, even if none of them is an administrator.
#  only_users: false
## Of definitions that were loaded before, a start declares only the transient, auto-delete and expiring objects again. With false it imports all, as RabbitMQ does, which brings back deleted objects and former passwords.
#  skip_if_unchanged: true

links:
## Shovels wait for missing queues instead of declaring them: the default of src-predeclared and dest-predeclared.
#  predeclared: false
## Shovels that the node sets at its start, each with name, definition and optionally vhost. One is deleted once no node lists it.
#  shovels: ""
  tls:
## PEM file of the CAs that sign the server's certificate; empty for the system's.
#    ca: ""
## PEM file of a client certificate.
#    cert: ""
## PEM file of its key.
#    key: ""
## Password of the key, if that is encrypted.
#    key_password: ""
## Allowed cipher suites, by IANA's or OpenSSL's names. Empty: Go's choice.
#    ciphers: []
## Name in the server's certificate, if it is not the host of the URL.
#    server_name: ""
## Oldest version of TLS that is accepted.
#    min_version: "1.2"
## Accept any certificate from the server.
#    insecure: false
## Directory of the files that the URIs of shovels and upstreams may name (password_file, cacertfile, certfile, keyfile). A user who is not an administrator may name only those in the subdirectory of the vhost, such as %2F.
#  secrets_dir: ""

log:
## Least severe level that is logged.
#  level: info
## Form of log lines, which go to standard error.
#  format: text
## Least severe level that is published to the exchange amq.rabbitmq.log in the default virtual host, whatever log.level is.
#  exchange: none
## Whether the console gets the log beside a file or syslog.
#  console: true
  file:
## File to append the log to. It is opened again if logrotate moves it. While it cannot be written, the console gets the log.
#    path: ""
## Size at which the file becomes PATH.0, that one PATH.1, and so on.
#    rotate_size: "0"
## Local time of rotation: $H30 hourly at minute 30, $D0 daily at hour 0, $W0D23 on Sundays, $M1D0 or $MLD0 on a month's first or last day.
#    rotate_at: ""
## Number of rotated files that are kept.
#    keep: 5
## Compress rotated files with gzip.
#    compress: false
## Least severe level that goes there. same follows log.level.
#    level: same
## Form of the lines there.
#    format: text
  syslog:
## Syslog server that gets the log, without TLS.
#    address: ""
## How it is reached.
#    transport: udp
## Form of the header of its messages.
#    protocol: rfc3164
## Facility in that header.
#    facility: daemon
## Name of the program in that header.
#    identity: brokerd
## Least severe level that goes there. same follows log.level.
#    level: same
## Form of the lines there.
#    format: text

shutdown:
## Time an orderly shutdown may take.
#  timeout: 10s

## Administrator that is created at the first start.
#default_user: guest
## Password of the default user.
#default_pass: guest
## Tags of the default user.
#default_user_tags: [administrator]

default_permissions:
## Pattern of the names that the default user may declare and delete in the default virtual host.
#  configure: .*
## Pattern of the names that the default user may write to in the default virtual host.
#  write: .*
## Pattern of the names that the default user may read from in the default virtual host.
#  read: .*

## Virtual host that is created at the first start.
#default_vhost: /
## Users that may only log in from a loopback address. An empty list lifts the restriction.
#loopback_users: [guest]

limits:
  connections:
## Connections of this node's AMQP 0-9-1 and AMQP 1.0 listeners. -1: no limit.
#    amqp: -1
## Connections of this node's stream protocol listeners. -1: no limit.
#    stream: -1
## Connections of this node's MQTT listeners. -1: no limit.
#    mqtt: -1
## Connections of this node's STOMP listeners. -1: no limit.
#    stomp: -1
## Connections of this node's AMQP over WebSockets listeners. -1: no limit.
#    web_amqp: -1
## Connections of this node's MQTT over WebSockets listeners. -1: no limit.
#    web_mqtt: -1
## Connections of this node's STOMP over WebSockets listeners. -1: no limit.
#    web_stomp: -1
## Virtual hosts of the cluster. -1: no limit.
#  vhosts: -1
## Queues of the cluster. -1: no limit.
#  queues: -1
## Exchanges of the cluster, counting the predeclared ones. -1: no limit.
#  exchanges: -1
## Channels of this node, in all protocols. -1: no limit.
#  channels: -1
## Consumers of a channel of AMQP 0-9-1. -1: no limit.
#  consumers_per_channel: -1
## Sessions of a connection of AMQP 1.0. 0: as amqp.channel_max allows.
#  sessions_per_connection: 0
## Links of a session of AMQP 1.0.
#  links_per_session: 1024
## Prefetch limit of consumers of AMQP 0-9-1 that set none. 0: no limit.
#  default_prefetch: 0
## Types that a new queue may have.
#  queue_types: [classic, quorum, stream]

## What new virtual hosts get, such as [{vhosts: ^tenant, limits: {max-queues: 100}, policy: cap, pattern: .*, apply_to: queues, definition: {max-length: 5000}}]. The first matching limits apply, and every matching policy, as an operator policy.
#vhost_defaults: ""

stamp:
## Write the time of arrival into the property timestamp and the header timestamp_in_ms. missing keeps a publisher's own values. The stream protocol stamps nothing.
#  time: never
## Likewise this node's name, into the header x-routed-by.
#  node: never
## Likewise an MQTT publisher's client id, into the header x-opt-mqtt-client-id.
#  mqtt_client_id: never

audit:
## How long brokerctl audit and losses show an entry.
#  retention: 2160h
## Disk space for each kind of audit entry, and twice that for losses.
#  max_bytes: 16MiB

undo:
## How long lost messages stay recoverable, unless a policy or brokerctl undo default decides. brokerd dev sets 1h.
#  default: 0s

history:
## Disk space for the message history that policies keep for up to an hour. That of up to a day and longer history each get as much again.
#  max_bytes: 512MiB

auth:
## Where users come from, in the order of asking. In a pair the first backend checks the password or token, and the second gives the rights of its user with that name.
#  backends: [internal]
## The hash of new passwords. auto is argon2id, but SHA-256 for /api/users. The SHA hashes are RabbitMQ's: they make a first login much cheaper, and protect weak passwords less.
#  password_hash: auto
## Time that a provider, directory or service has for one login or one question about a right.
#  timeout: 5s
## Pass a wrong password for an internal user on to the other backends, which may have another user of that name.
#  shared_names: false
## Close an AMQP 0-9-1 connection when its token expires. With false its consumers go on and only new operations are refused, as in RabbitMQ. Other protocols are always closed.
#  close_expired: true
  cache:
## How long a login or right that a directory or HTTP service has allowed is used without asking again.
#    ttl: 15s
## The same for a refusal.
#    refusal_ttl: 1s
## Most allowed logins and rights that are kept for one backend. A quarter as many refusals are kept apart from them.
#    size: 50000
  throttle:
## Wrong passwords from one address after which its logins wait, 100 ms longer for each further one. One failure is forgiven every 10 s.
#    free_failures: 10
## Longest such wait. It is cut to half of amqp.handshake_timeout.
#    max_delay: 3s
  limits:
## Most connections, in the whole cluster, of each user whose rights come from an external backend; -1 for no limit.
#    max_connections: -1
## The same for channels.
#    max_channels: -1
## The same for messages published a second (docs/quotas.md).
#    max_publish_rate: -1
## The same for the bytes of their bodies.
#    max_publish_bytes_rate: -1
  ldap:
## Servers of the directory, each as ldaps://HOST[:PORT] or ldap://HOST[:PORT]. The next one is asked when one fails.
#    servers: []
## Require StartTLS on ldap:// connections.
#    start_tls: false
## If set, only the names that match, and their passwords, go to this backend.
#    users: ""
## The broker's own account in the directory. Without one, the search before a user's bind is anonymous.
#    bind_dn: ""
## Password of that account.
#    bind_password: ""
## The bind under which groups are read and queries run. auto is the broker's account if there is one, and else the user.
#    read_as: auto
## Pattern of a user's DN, such as uid={username},ou=people,dc=example,dc=org.
#    user_dn: ""
## Pattern of the name to bind as, if that is not the DN, such as {username}@example.org.
#    user_bind: ""
## DN below which user_filter searches.
#    user_base: ""
## Filter that finds a user's one entry, such as (uid={username}). The search precedes the bind unless user_dn or user_bind is set.
#    user_filter: ""
## Attribute that holds the user's name. Without it the name is as the client spelt it.
#    name_attribute: ""
## DN below which group_filter searches. Without it the groups are the values of the user's memberOf.
#    group_base: ""
## Filter that finds the groups of a user. For POSIX groups it is (memberUid={username}).
#    group_filter: (member={user_dn})
## Also search for the groups of groups.
#    nested_groups: true
## Tags and permissions by group. A user of the directory has none until a rule grants them.
#    rules: ""
## Most connections to the directory that are in use at a time.
#    pool_size: 16
## A connection that was idle for longer is not used again.
#    idle_timeout: 1m
    queries:
## RabbitMQ's vhost_access_query, with lists for tuples. Queries take the place of rules.
#      vhost: ""
## RabbitMQ's resource_access_query.
#      resource: ""
## RabbitMQ's topic_access_query. Empty allows all routing keys.
#      topic: ""
## RabbitMQ's tag_queries.
#      tags: ""
    tls:
## PEM file of the CAs that sign the server's certificate; empty for the system's.
#      ca: ""
## PEM file of a client certificate.
#      cert: ""
## PEM file of its key.
#      key: ""
## Password of the key, if that is encrypted.
#      key_password: ""
## Allowed cipher suites, by IANA's or OpenSSL's names. Empty: Go's choice.
#      ciphers: []
## Name in the server's certificate, if it is not the host of the URL.
#      server_name: ""
## Oldest version of TLS that is accepted.
#      min_version: "1.2"
## Accept any certificate from the server.
#      insecure: false
  http:
## Where the HTTP service checks a name and password.
#    user_url: ""
## Where it is asked about a virtual host.
#    vhost_url: ""
## Where it is asked about an exchange or queue.
#    resource_url: ""
## Where it is asked about a routing key of a topic exchange. Empty allows all keys.
#    topic_url: ""
## Method of the requests. With get, passwords are part of the URL, which servers tend to log.
#    method: post
## If set, only the names that match, and their passwords, go to this backend.
#    users: ""
    tls:
## PEM file of the CAs that sign the server's certificate; empty for the system's.
#      ca: ""
## PEM file of a client certificate.
#      cert: ""
## PEM file of its key.
#      key: ""
## Password of the key, if that is encrypted.
#      key_password: ""
## Allowed cipher suites, by IANA's or OpenSSL's names. Empty: Go's choice.
#      ciphers: []
## Name in the server's certificate, if it is not the host of the URL.
#      server_name: ""
## Oldest version of TLS that is accepted.
#      min_version: "1.2"
## Accept any certificate from the server.
#      insecure: false
  oauth2:
## URL of the provider. Its discovery names the keys, and tokens must have it in iss.
#    issuer: ""
## What tokens for this broker have in aud. RabbitMQ calls it the resource server ID.
#    audience: ""
## Adds the claims in which Keycloak or Entra ID keep roles and user names.
#    preset: none
## What scopes for this broker begin with. Empty means the audience and a dot, and none no prefix.
#    scope_prefix: ""
## Further claims with scopes or roles. Dots lead into nested claims.
#    scope_claims: []
## Claims with the user name, tried in order before sub and client_id.
#    name_claims: []
## Scopes, with their prefix, that a token gets for having a certain role or scope.
#    aliases: ""
## The type of the entries in authorization_details that give rights.
#    details_type: ""
## Accept tokens that were issued for other applications, too.
#    any_audience: false
## Further accepted values of iss, or * for any.
#    token_issuers: []
## Address of the provider's metadata, if it is not at the usual path below the issuer.
#    discovery_url: ""
## Address of the keys, in place of the one from discovery.
#    jwks_url: ""
## Keys as FILE or KID=FILE: a public key or certificate in PEM, a JWK or a JWK set. A changed file needs no restart.
#    key_files: []
## Keys without a file. text is what a key file would hold, and id is optional.
#    keys: ""
## ID of the key for tokens that name none. Without it, every key is tried.
#    default_key: ""
## Accepted signatures. The HS algorithms work only with a secret in key_files or keys.
#    algorithms: [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA, HS256, HS384, HS512]
## PEM file with the CAs for the provider's certificate, in place of the system's.
#    ca: ""
## Accept plain HTTP beyond loopback, and any certificate of the provider. A machine in between can then forge logins.
#    insecure: false
    page:
## Client ID of the management UI at the provider. It switches single sign-on on.
#      client_id: ""
## Secret of that client, if it has one. Browsers never get it.
#      client_secret: ""
## Name on the button, if there are several resource servers. Empty means the audience.
#      label: ""
## Scopes that the management UI asks for. Empty means openid and profile, and at Entra ID also offline_access and the audience's .default.
#      scopes: []
## Further parameters for the authorization endpoint, each as NAME=VALUE.
#      authorization_params: []
## The same for the token endpoint.
#      token_params: []
## Address of the metadata for signing on, if it differs from that for the keys.
#      discovery_url: ""
## Authorization endpoint, in place of the one from discovery.
#      authorization_url: ""
## Token endpoint, in place of the one from discovery.
#      token_url: ""
## End-session endpoint, in place of the one from discovery.
#      logout_url: ""
## The client is registered for RabbitMQ's management UI: as a browser application that returns to js/oidc-oauth/login-callback.html.
#      rabbitmq_client: false
## Further audiences or providers. They inherit none of the keys above, and share those below.
#    resource_servers: ""
## Refuse tokens without exp.
#    require_expiry: true
## Time by which a token's nbf may lie ahead. exp gets no leeway.
#    leeway: 30s
## Age at which a login fetches the keys again, so that withdrawn ones stop working. A new key is fetched with its first token.
#    key_refresh: 5m
## With hide, the management UI offers only single sign-on. With refuse, the HTTP API also takes only bearer tokens.
#    http_passwords: allow
