package config

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

// Units of sizes in bytes.
const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40
)

// Key describes one configuration key.
type Key struct {
	Name    string // as in the file, sections separated by dots
	Default string // as one would write it
	Help    string
	Flag    string // command line flag without dashes, empty for none
	Live    bool   // SIGHUP and the admin API can change it without a restart
	Secret  bool   // the value is never shown

	kind
	// computed returns a default that is known only at run time. Default then describes it.
	computed func() string
}

// Env returns the name of the key's environment variable.
func (k *Key) Env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(k.Name, ".", "_"))
}

func (k *Key) defaultValue() string {
	if k.computed != nil {
		return k.computed()
	}
	return k.Default
}

const envPrefix = "BROKERD_"

// keys lists all settings in the order of the documentation.
var keys = slices.Concat(generalKeys, authKeys, oauthKeys)

var generalKeys = []Key{
	{Name: "data_dir", Default: "./brokerd-data", Flag: "data-dir",
		kind: text(func(c *Config) *string { return &c.DataDir }, 1, 4096),
		Help: "Directory of everything that survives a restart. Created if it does not exist."},
	{Name: "node.name", Default: "the host name", computed: hostName, Flag: "node-name",
		kind: name(func(c *Config) *string { return &c.Node.Name }),
		Help: "Name of this node for people. It may change: the node's identity is in the data directory."},
	{Name: "node.tags", Default: "",
		kind: names(func(c *Config) *[]string { return &c.Node.Tags }),
		Help: "Labels of this node, each as KEY=VALUE. `/api/overview` shows them as `node_tags`."},

	{Name: "amqp.listen", Default: "127.0.0.1:5672,[::1]:5672", Flag: "amqp-listen",
		kind: addresses(func(c *Config) *[]string { return &c.AMQP.Listen }),
		Help: "Addresses to accept AMQP connections on. IPv6 addresses in brackets and, in YAML, in quotes: `\"[::1]:5672\"`. An empty host means every interface; port 0 lets the system choose. Where the machine has no IPv6, `[::1]` is left out. The list may be empty only with `amqp.tls.listen`."},
	{Name: "amqp.mechanisms", Default: "AMQPLAIN,PLAIN,EXTERNAL,ANONYMOUS",
		kind: subset(func(c *Config) *[]string { return &c.AMQP.Mechanisms }, "AMQPLAIN", "PLAIN", "EXTERNAL", "ANONYMOUS"),
		Help: "SASL mechanisms that clients may log in with. `EXTERNAL` is offered only to a client that has shown a certificate, and `ANONYMOUS` only with `amqp.anonymous_user`."},
	{Name: "amqp.product", Default: "RabbitMQ",
		kind: text(func(c *Config) *string { return &c.AMQP.Product }, 1, 64),
		Help: "The server property `product`. Some clients switch features by it."},
	{Name: "amqp.version", Default: "4.2.0",
		kind: text(func(c *Config) *string { return &c.AMQP.Version }, 1, 64),
		Help: "The server property `version`. Some clients switch features by it."},
	{Name: "amqp.channel_max", Default: "2047",
		kind: number(func(c *Config) *uint16 { return &c.AMQP.ChannelMax }, 1, 65535),
		Help: "Channels per connection."},
	{Name: "amqp.frame_max", Default: "128KiB",
		kind: size(func(c *Config) *uint32 { return &c.AMQP.FrameMax }, 4*kib, 16*mib, ""),
		Help: "Largest frame that is offered to clients."},
	{Name: "amqp.heartbeat", Default: "60s",
		kind: duration(func(c *Config) *time.Duration { return &c.AMQP.Heartbeat }, time.Second, time.Second, 65535*time.Second, "off"),
		Help: "Heartbeat interval that is offered to clients."},
	{Name: "amqp.handshake_timeout", Default: "10s",
		kind: duration(func(c *Config) *time.Duration { return &c.AMQP.HandshakeTimeout }, 0, 100*time.Millisecond, 10*time.Minute, ""),
		Help: "Time a client has to open its connection."},
	{Name: "amqp.consumer_timeout", Default: "30m",
		kind: duration(func(c *Config) *time.Duration { return &c.AMQP.ConsumerTimeout }, time.Second, time.Second, 30*24*time.Hour, "off"),
		Help: "Time a consumer may take to acknowledge a delivery. Its channel is closed when it takes longer, up to a minute later, and what is not acknowledged goes back to the queue."},
	{Name: "amqp.anonymous_user", Default: "",
		kind: text(func(c *Config) *string { return &c.AMQP.AnonymousUser }, 0, 255),
		Help: "User of the clients that log in without credentials (SASL ANONYMOUS). Without one the mechanism is not offered. `loopback_users` applies."},
	{Name: "amqp.anonymous_pass", Default: "", Secret: true,
		kind: text(func(c *Config) *string { return &c.AMQP.AnonymousPass }, 0, 255),
		Help: "Password of that user."},
	{Name: "amqp.max_connections", Default: "65535",
		kind: number(func(c *Config) *int { return &c.AMQP.MaxConnections }, 1, 1_000_000),
		Help: "Client connections of this node at a time."},
	{Name: "amqp.max_message_size", Default: "128MiB",
		kind: size(func(c *Config) *int64 { return &c.AMQP.MaxMessageSize }, 1, 512*mib, ""),
		Help: "Largest message body. Unless it is set, no more than an eighth of `memory.limit`, but 16MiB in any case."},
	{Name: "amqp.outbox_bytes", Default: "1MiB",
		kind: size(func(c *Config) *int64 { return &c.AMQP.OutboxBytes }, 64*kib, gib, ""),
		Help: "Bytes of deliveries waiting to be written to one connection. A consumer behind a full outbox gets nothing more until the client reads."},
	{Name: "amqp.inflight_bytes", Default: "16MiB",
		kind: size(func(c *Config) *int64 { return &c.AMQP.InflightBytes }, 64*kib, 4*gib, ""),
		Help: "Bytes that one connection has published and no queue has taken yet. A connection over it is not read until it falls."},
	{Name: "amqp.publisher_share", Default: "5%",
		kind: percent(func(c *Config) *int { return &c.AMQP.PublisherShare }),
		Help: "Part of the processors' time that publishers without confirms may use together for queues whose consumers have much to do yet, while at least as many publishers as there are processors always have something to send. More takes in more beside slow consumers, and delivers less. `100%`: publishers are never held for consumers."},
	{Name: "amqp.tcp.nodelay", Default: "true",
		kind: boolean(func(c *Config) *bool { return &c.AMQP.TCP.NoDelay }),
		Help: "TCP_NODELAY of client sockets."},
	{Name: "amqp.tcp.rcvbuf", Default: "0",
		kind: size(func(c *Config) *int { return &c.AMQP.TCP.RcvBuf }, 4*kib, 64*mib, "the system's choice for each client, and 256KiB on loopback addresses"),
		Help: "SO_RCVBUF of client sockets. A fixed size bounds what a distant client can send: at 100 ms there and back, `256KiB` is some 3 MB/s."},
	{Name: "amqp.tcp.sndbuf", Default: "0",
		kind: size(func(c *Config) *int { return &c.AMQP.TCP.SndBuf }, 4*kib, 64*mib, "the system's choice for each client"),
		Help: "SO_SNDBUF of client sockets. A fixed size bounds what a distant client can receive."},
	{Name: "amqp.tcp.keepalive", Default: "30s",
		kind: duration(func(c *Config) *time.Duration { return &c.AMQP.TCP.KeepAlive }, time.Second, time.Second, 2*time.Hour, "off"),
		Help: "TCP keepalive interval of client sockets."},

	{Name: "amqp.tls.listen", Default: "", Flag: "amqp-tls-listen",
		kind: addresses(func(c *Config) *[]string { return &c.AMQP.TLS.Listen }),
		Help: "Addresses to accept AMQP over TLS on, usually port 5671. Needs `amqp.tls.cert` and `amqp.tls.key`."},
	{Name: "amqp.tls.cert", Default: "",
		kind: text(func(c *Config) *string { return &c.AMQP.TLS.Cert }, 0, 4096),
		Help: "File with the certificate chain in PEM, the node's certificate first. The files of `amqp.tls` are read again when they change; connections stay."},
	{Name: "amqp.tls.key", Default: "",
		kind: text(func(c *Config) *string { return &c.AMQP.TLS.Key }, 0, 4096),
		Help: "File with the private key of the certificate in PEM."},
	{Name: "amqp.tls.ca", Default: "",
		kind: text(func(c *Config) *string { return &c.AMQP.TLS.CA }, 0, 4096),
		Help: "File with the authorities in PEM that client certificates are verified against."},
	{Name: "amqp.tls.client_certs", Default: "none",
		kind: choice(func(c *Config) *ClientCerts { return &c.AMQP.TLS.ClientCerts }, ClientCertsNone, ClientCertsRequest, ClientCertsRequire),
		Help: "Whether clients are asked for a certificate. `request`: they may show one, and it must be good then. `require`: they must. Those who have shown one can log in without a password, with SASL EXTERNAL."},
	{Name: "amqp.tls.user_from", Default: "cn",
		kind: choice(func(c *Config) *string { return &c.AMQP.TLS.UserFrom }, "cn", "dn", "dns", "email", "uri"),
		Help: "The name in a client's certificate that is its user for SASL EXTERNAL: the common name, the distinguished name of the whole subject as RabbitMQ writes it (`CN=orders,O=Example`), or the first alternative name of a kind."},
	{Name: "amqp.tls.min_version", Default: "1.2",
		kind: choice(func(c *Config) *string { return &c.AMQP.TLS.MinVersion }, "1.2", "1.3"),
		Help: "Oldest version of TLS that is accepted."},
	{Name: "amqp.proxy_protocol.trusted", Default: "",
		kind: networks(func(c *Config) *[]netip.Prefix { return &c.AMQP.ProxyTrusted }),
		Help: "Addresses of proxies that speak the PROXY protocol, version 1 or 2, on the listeners of all client protocols. Connections from there must begin with its header and count as coming from the address in it; connections from elsewhere must not."},

	listenKey("stream"),
	{Name: "stream.frame_max", Default: "1MiB",
		kind: size(func(c *Config) *uint32 { return &c.Stream.FrameMax }, 4*kib, 64*mib, ""),
		Help: "Largest frame that a stream client may send. A message must fit in one frame."},
	{Name: "stream.heartbeat", Default: "60s",
		kind: duration(func(c *Config) *time.Duration { return &c.Stream.Heartbeat }, time.Second, time.Second, 65535*time.Second, "off"),
		Help: "Heartbeat interval that is offered to stream clients."},
	{Name: "stream.advertised_host", Default: "",
		kind: text(func(c *Config) *string { return &c.Stream.Advertised.Host }, 0, 255),
		Help: "Host that stream clients are told to connect to. All nodes may name the same load balancer. Empty: the host that each client has reached, as far as its connection shows."},
	{Name: "stream.advertised_port", Default: "0",
		kind: number(func(c *Config) *uint16 { return &c.Stream.Advertised.Port }, 0, 65535),
		Help: "Port that stream clients are told to connect to. 0: the port that each client has reached."},
	tlsListenKey("stream"),
	{Name: "stream.tls.advertised_host", Default: "",
		kind: text(func(c *Config) *string { return &c.Stream.AdvertisedTLS.Host }, 0, 255),
		Help: "Host that stream clients with TLS are told to connect to. Empty: the server name in each client's TLS handshake, else as without TLS."},
	{Name: "stream.tls.advertised_port", Default: "0",
		kind: number(func(c *Config) *uint16 { return &c.Stream.AdvertisedTLS.Port }, 0, 65535),
		Help: "Port that stream clients with TLS are told to connect to. 0: the port that each client has reached."},

	listenKey("mqtt"),
	tlsListenKey("mqtt"),

	listenKey("stomp"),
	tlsListenKey("stomp"),

	listenKey("web_amqp"), pathKey("web_amqp"), tlsListenKey("web_amqp"),
	listenKey("web_mqtt"), pathKey("web_mqtt"), tlsListenKey("web_mqtt"),
	listenKey("web_stomp"), pathKey("web_stomp"),
	tlsListenKey("web_stomp"),
	{Name: "websocket.origins", Default: "",
		kind: origins(func(c *Config) *[]string { return &c.WebOrigins }),
		Help: "Web pages that are trusted like other clients, beside those from `localhost`. Any other page needs a password or token of its own, and cannot be one of `loopback_users`. `*` lifts only the first of these rules."},

	{Name: "admin.listen", Default: "127.0.0.1:8672", Flag: "admin-listen",
		kind: address(func(c *Config) *string { return &c.Admin.Listen }, "the Unix socket only"),
		Help: "Address of the admin API (gRPC) for users with the tag administrator, monitoring, policymaker or management. The local administrator reaches it by the Unix socket admin.sock in `data_dir` in any case. An address beyond loopback needs `admin.tls.cert`, or `admin.insecure`."},
	{Name: "admin.tls.cert", Default: "",
		kind: text(func(c *Config) *string { return &c.Admin.Cert }, 0, 4096),
		Help: "File with the certificate chain of the admin API in PEM, the node's certificate first. The files are read again when they change."},
	{Name: "admin.tls.key", Default: "",
		kind: text(func(c *Config) *string { return &c.Admin.Key }, 0, 4096),
		Help: "File with the private key of the certificate in PEM."},
	{Name: "admin.tls.client_ca", Default: "",
		kind: text(func(c *Config) *string { return &c.Admin.ClientCA }, 0, 4096),
		Help: "File with the authorities in PEM whose client certificates are accepted instead of a password: the common name is the user."},
	{Name: "admin.insecure", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Admin.Insecure }),
		Help: "Serve the admin API beyond loopback without TLS, so that passwords cross the network as they are. For private networks."},

	{Name: "http.listen", Default: "127.0.0.1:15672", Flag: "http-listen",
		kind: address(func(c *Config) *string { return &c.HTTP.Listen }, "no HTTP"),
		Help: "Address to serve HTTP on: the management page, `/metrics` and `/metrics/per-object` for Prometheus, `/health/live` and `/health/ready`, `/debug/pprof` for administrators on this machine, and below `/api` the management API of RabbitMQ."},
	{Name: "http.path_prefix", Default: "",
		kind: pathPrefix(func(c *Config) *string { return &c.HTTP.PathPrefix }),
		Help: "Path of the management page and its API, for a reverse proxy that passes the path on."},
	{Name: "http.tls.listen", Default: "",
		kind: address(func(c *Config) *string { return &c.HTTP.TLSListen }, "no second listener"),
		Help: "A second address for HTTP, with TLS. `http.listen` then serves without TLS."},
	{Name: "http.tls.cert", Default: "",
		kind: text(func(c *Config) *string { return &c.HTTP.Cert }, 0, 4096),
		Help: "File with the certificate chain of `http.listen` in PEM, the node's certificate first. Everything there is served by TLS then. The files are read again when they change."},
	{Name: "http.tls.key", Default: "",
		kind: text(func(c *Config) *string { return &c.HTTP.Key }, 0, 4096),
		Help: "File with the private key of the certificate in PEM."},
	{Name: "http.insecure", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.HTTP.Insecure }),
		Help: "Serve `/api` and the management page to other machines without TLS, so that passwords cross the network as they are. For private networks."},
	{Name: "http.origins", Default: "",
		kind: origins(func(c *Config) *[]string { return &c.HTTP.Origins }),
		Help: "Where pages may come from that use `/api` in a browser, beside those of the node itself (CORS)."},
	{Name: "http.max_body", Default: "20MiB",
		kind: size(func(c *Config) *int64 { return &c.HTTP.MaxBody }, 64*kib, 512*mib, ""),
		Help: "Largest request to `/api`, such as a message or a file with definitions."},
	{Name: "metrics.listen", Default: "",
		kind: address(func(c *Config) *string { return &c.Metrics.Listen }, "`http.listen`"),
		Help: "Address that serves `/metrics` and the paths below it, without TLS, in place of `http.listen`."},
	{Name: "metrics.per_object", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Metrics.PerObject }),
		Help: "Answer `/metrics` as `/metrics/per-object`."},

	{Name: "store.sync", Default: "always", Flag: "store-sync",
		kind: choice(func(c *Config) *SyncMode { return &c.Store.Sync }, SyncAlways, SyncInterval, SyncOS),
		Help: "When messages are synced to disk. `always`: before they are confirmed. `interval`: every `store.interval`, so that a crash of the machine may lose confirmed messages. `os`: when the operating system does."},
	{Name: "store.interval", Default: "100ms",
		kind: duration(func(c *Config) *time.Duration { return &c.Store.Interval }, 0, time.Millisecond, time.Minute, ""),
		Help: "Time between syncs with `store.sync: interval`."},
	{Name: "store.min_free", Default: "256MiB", Live: true,
		kind: size(func(c *Config) *int64 { return &c.Store.MinFree }, mib, 1024*tib, "no disk alarm"),
		Help: "Free disk space below which publishers are blocked. Less than 64MiB counts as 64MiB: the store needs some of it to work."},
	{Name: "store.scrub_interval", Default: "6h",
		kind: duration(func(c *Config) *time.Duration { return &c.Store.ScrubInterval }, 0, 100*time.Millisecond, 30*24*time.Hour, "off"),
		Help: "Pause between slow background passes that verify the stored messages and metadata, so that damage is found before the data is needed."},

	{Name: "memory.limit", Default: "60%", Flag: "memory-limit", Live: true,
		kind: memory(),
		Help: "Memory of the process, in percent of the machine (or of the container's limit, if that is less) or as a size. `0%` blocks all publishers. Also the soft limit of the Go runtime, unless GOMEMLIMIT is set."},
	{Name: "queue.resident_bytes", Default: "32MiB",
		kind: size(func(c *Config) *int64 { return &c.Queue.ResidentBytes }, 256*kib, 64*gib, ""),
		Help: "Message memory of one queue; what is beyond is paged to disk."},
	{Name: "queue.default_type", Default: "classic",
		kind: choice(func(c *Config) *QueueType { return &c.Queue.DefaultType }, Classic, Quorum, StreamType),
		Help: "Type of a new queue for which neither `x-queue-type` nor its virtual host says one. `quorum` queues have copies on several nodes. Queues that are exclusive, transient, auto-delete or named by the broker are `classic` in any case. It must be the same on all nodes."},
	{Name: "queue.quorum_priorities", Default: "none",
		kind: choice(func(c *Config) *Priorities { return &c.Queue.QuorumPriorities }, NoPriorities, TwoPriorities),
		Help: "Priorities of a new quorum queue without `x-max-priority`. `none` keeps the order. `two` is what RabbitMQ 4.2 does: it delivers two messages with a priority above 4 for each other one. A queue keeps the value of the node that declared it."},
	{Name: "queue.quorum_requeue", Default: "front",
		kind: choice(func(c *Config) *Requeue { return &c.Queue.QuorumRequeue }, RequeueFront, RequeueBack),
		Help: "Where a quorum queue without a delivery limit puts a requeued message. `front` keeps the order. `back` is what RabbitMQ 4.2 does: a message that always fails does not hold up the others. It must be the same on all nodes."},
	{Name: "quorum.group_size", Default: "3",
		kind: number(func(c *Config) *int { return &c.Quorum.GroupSize }, 1, 7),
		Help: "Number of nodes that have a copy of a new quorum queue or stream that does not say it by `x-quorum-initial-group-size` or `x-initial-cluster-size`. If there are fewer nodes, all have one."},
	{Name: "quorum.publish_timeout", Default: "30s",
		kind: duration(func(c *Config) *time.Duration { return &c.Quorum.PublishTimeout }, 0, 100*time.Millisecond, time.Hour, ""),
		Help: "How long a message for a quorum queue or stream waits while no majority of its nodes can be reached, until its publisher gets a nack. The commit of a transaction waits as long, and fails then."},
	{Name: "quorum.replace_after", Default: "10m",
		kind: duration(func(c *Config) *time.Duration { return &c.Quorum.ReplaceAfter }, time.Second, time.Second, 30*24*time.Hour, "off"),
		Help: "How long a node with copies of quorum queues or streams cannot be reached until another one gets them, if there is one."},
	{Name: "quorum.recovery_wait", Default: "30s",
		kind: duration(func(c *Config) *time.Duration { return &c.Quorum.RecoveryWait }, 0, 100*time.Millisecond, 24*time.Hour, "no limit"),
		Help: "After a power cut, how long a member waits to compare its log with all other members before it trusts its own."},
	{Name: "cluster.name", Default: "",
		kind: text(func(c *Config) *string { return &c.Cluster.Name }, 0, 255),
		Help: "Name of the cluster while the global parameter `cluster_name` is not set. Without either it is the name of the first node."},
	{Name: "cluster.listen", Default: "127.0.0.1:7672", Flag: "cluster-listen",
		kind: address(func(c *Config) *string { return &c.Cluster.Listen }, "a node that stays alone"),
		Help: "Address for the other nodes of the cluster: Raft and the links on which messages travel. On an address that is not loopback it needs `cluster.secret` or `cluster.tls`."},
	{Name: "cluster.advertise", Default: "", Flag: "cluster-advertise",
		kind: address(func(c *Config) *string { return &c.Cluster.Advertise }, "the address of `cluster.listen`"),
		Help: "Address at which the other nodes reach `cluster.listen`. It may change from one start to the next."},
	{Name: "cluster.join", Default: "", Flag: "join",
		kind: addresses(func(c *Config) *[]string { return &c.Cluster.Join }),
		Help: "Members of a running cluster that this node joins at its first start. One that can be reached is enough."},
	{Name: "cluster.initial", Default: "", Flag: "cluster-initial",
		kind: addresses(func(c *Config) *[]string { return &c.Cluster.Initial }),
		Help: "The first members of a new cluster, the same list on each of them: the first one makes the cluster, once it sees more than half of the list and none of it is in a cluster already, and the others join it. They may be started in any order."},
	{Name: "cluster.initial_wait", Default: "0",
		kind: duration(func(c *Config) *time.Duration { return &c.Cluster.InitialWait }, 0, time.Second, time.Hour, "off"),
		Help: "If set, the first node of `cluster.initial` that can be reached founds the cluster after this time, even alone. It is for nodes that are started only when the one before is healthy, so a member that waits for a majority after a restart also answers `ping`. New nodes that cannot reach each other for this long found separate clusters."},
	{Name: "cluster.target_size", Default: "0",
		kind: number(func(c *Config) *int { return &c.Cluster.TargetSize }, 0, 1000),
		Help: "Number of running nodes that the health check `reached-target-cluster-size` expects, if that is more than `cluster.initial` lists."},
	{Name: "cluster.secret", Default: "", Secret: true,
		kind: text(func(c *Config) *string { return &c.Cluster.Secret }, 0, 4096),
		Help: "Shared by all nodes of a cluster, who prove to each other that they know it without sending it."},
	{Name: "cluster.former_secret", Default: "", Secret: true,
		kind: text(func(c *Config) *string { return &c.Cluster.FormerSecret }, 0, 4096),
		Help: "The secret that `cluster.secret` replaces, `none` if there was none. Set it only while the nodes are changed one after the other: those that have it are taken for members, too."},
	{Name: "cluster.tls.ca", Default: "",
		kind: text(func(c *Config) *string { return &c.Cluster.TLS.CA }, 0, 4096),
		Help: "PEM file with the authorities whose certificates other nodes must have. Set all three of `cluster.tls`, or none."},
	{Name: "cluster.tls.cert", Default: "",
		kind: text(func(c *Config) *string { return &c.Cluster.TLS.Cert }, 0, 4096),
		Help: "PEM file with the certificate of this node, for links in both directions."},
	{Name: "cluster.tls.key", Default: "",
		kind: text(func(c *Config) *string { return &c.Cluster.TLS.Key }, 0, 4096),
		Help: "PEM file with the private key of `cluster.tls.cert`."},
	{Name: "cluster.tls.optional", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Cluster.TLS.Optional }),
		Help: "Links to nodes without `cluster.tls` go without it. Set it only while TLS is switched on or off, node after node."},
	{Name: "cluster.queue_leader_locator", Default: "client-local",
		kind: choice(func(c *Config) *LeaderLocator { return &c.Cluster.LeaderLocator }, ClientLocal, Balanced),
		Help: "Which node leads a new queue that does not say it by `x-queue-leader-locator` or a policy. `client-local`: the one that the client is connected to. `balanced`: the one that leads the fewest."},
	{Name: "cluster.failure_timeout", Default: "1.5s",
		kind: duration(func(c *Config) *time.Duration { return &c.Cluster.FailureTimeout }, 0, 500*time.Millisecond, 5*time.Second, ""),
		Help: "Time without a sign of life after which a node counts as hung or cut off. Its quorum queues and the metadata then get other leaders, or a third node relays its traffic if only one link is cut. Raft's timeouts follow it. For distant nodes set at least ten round trips, the same on all nodes."},
	{Name: "cluster.founding_wait", Default: "2s",
		kind: duration(func(c *Config) *time.Duration { return &c.Cluster.FoundingWait }, 0, 100*time.Millisecond, time.Hour, "none"),
		Help: "How long a node with an empty data directory and `cluster.secret` or `cluster.tls`, but without `cluster.join` and `cluster.initial`, waits before it founds a cluster. If a cluster looks for a member at its address meanwhile, it joins that instead."},
	{Name: "cluster.node_timeout", Default: "5s",
		kind: duration(func(c *Config) *time.Duration { return &c.Cluster.NodeTimeout }, 0, 500*time.Millisecond, time.Hour, ""),
		Help: "Time after which a node that cannot be reached counts as down: its exclusive and transient queues are deleted. Until then clients that declare or consume its queues wait for it. It runs from when the node's process has ended, or from when nothing was heard of the node for five seconds, if it hangs or is cut off."},
	{Name: "cluster.commit_timeout", Default: "5s",
		kind: duration(func(c *Config) *time.Duration { return &c.Cluster.CommitTimeout }, 0, 100*time.Millisecond, 5*time.Minute, ""),
		Help: "Time a topology change (a declare, a bind) may take before the client gets an error."},
	{Name: "definitions.load", Default: "", Flag: "definitions-load",
		kind: text(func(c *Config) *string { return &c.Definitions.Load }, 0, 4096),
		Help: "Definitions to import before clients are served: a JSON file as RabbitMQ exports it, or a directory whose *.json files are taken together. Content that was loaded before is skipped; a mistake in it stops the start. A new cluster that gets another administrator this way does not keep `default_user`."},
	{Name: "definitions.only_users", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Definitions.OnlyUsers }),
		Help: "A new cluster keeps only the users of `definitions.load`, even if none of them is an administrator."},
	{Name: "links.predeclared", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Links.Predeclared }),
		Help: "Shovels wait for missing queues instead of declaring them: the default of `src-predeclared` and `dest-predeclared`."},
	{Name: "links.secrets_dir", Default: "",
		kind: text(func(c *Config) *string { return &c.Links.SecretsDir }, 0, 4096),
		Help: "Directory of the files that the URIs of shovels and upstreams may name (`password_file`, `cacertfile`, `certfile`, `keyfile`). A user who is not an administrator may name only those in the subdirectory of the vhost, such as `%2F`."},

	{Name: "log.level", Default: "info", Flag: "log-level", Live: true,
		kind: level(),
		Help: "Least severe level that is logged."},
	{Name: "log.format", Default: "text", Flag: "log-format",
		kind: choice(func(c *Config) *LogFormat { return &c.Log.Format }, LogText, LogJSON),
		Help: "Form of log lines, which go to standard error."},
	{Name: "log.exchange", Default: "none",
		kind: choice(func(c *Config) *string { return &c.Log.Exchange }, "none", "debug", "info", "warn", "error"),
		Help: "Least severe level that is published to the exchange `amq.rabbitmq.log` in the default virtual host, whatever `log.level` is."},
	{Name: "shutdown.timeout", Default: "10s",
		kind: duration(func(c *Config) *time.Duration { return &c.Shutdown.Timeout }, 0, 100*time.Millisecond, 10*time.Minute, ""),
		Help: "Time an orderly shutdown may take."},

	{Name: "default_user", Default: "guest",
		kind: text(func(c *Config) *string { return &c.DefaultUser }, 1, 255),
		Help: "Administrator that is created at the first start."},
	{Name: "default_pass", Default: "guest", Secret: true,
		kind: text(func(c *Config) *string { return &c.DefaultPass }, 1, 255),
		Help: "Password of the default user."},
	{Name: "default_user_tags", Default: "administrator",
		kind: names(func(c *Config) *[]string { return &c.DefaultUserTags }),
		Help: "Tags of the default user."},
	{Name: "default_permissions.configure", Default: ".*",
		kind: text(func(c *Config) *string { return &c.DefaultPermissions.Configure }, 0, 4096),
		Help: "Pattern of the names that the default user may declare and delete in the default virtual host."},
	{Name: "default_permissions.write", Default: ".*",
		kind: text(func(c *Config) *string { return &c.DefaultPermissions.Write }, 0, 4096),
		Help: "Pattern of the names that the default user may write to in the default virtual host."},
	{Name: "default_permissions.read", Default: ".*",
		kind: text(func(c *Config) *string { return &c.DefaultPermissions.Read }, 0, 4096),
		Help: "Pattern of the names that the default user may read from in the default virtual host."},
	{Name: "default_vhost", Default: "/",
		kind: text(func(c *Config) *string { return &c.DefaultVHost }, 1, 255),
		Help: "Virtual host that is created at the first start."},
	{Name: "loopback_users", Default: "guest",
		kind: names(func(c *Config) *[]string { return &c.LoopbackUsers }),
		Help: "Users that may only log in from a loopback address. An empty list lifts the restriction."},
}

// hostName is the default of node.name. An invalid host name is ignored, so that the node starts.
func hostName() string {
	if h, err := os.Hostname(); err == nil && validName(h) {
		return h
	}
	return "brokerd"
}

func findKey(name string) *Key {
	for i := range keys {
		if keys[i].Name == name {
			return &keys[i]
		}
	}
	return nil
}
