package brokertest

// Option configures a broker.
type Option func(*options)

type options struct {
	nodes       int
	definitions []string
	settings    map[string]string
}

// WithNodes starts a cluster of n nodes instead of one. With three, quorum queues and streams stay
// available while one node is stopped.
func WithNodes(n int) Option { return func(o *options) { o.nodes = n } }

// WithDefinitions imports a JSON file in RabbitMQ's format, or a directory of them, before Start
// returns. The user guest stays, unless the definitions replace it. For another user or virtual
// host, build a URL from [Broker.Addr].
func WithDefinitions(path string) Option {
	return func(o *options) { o.definitions = append(o.definitions, path) }
}

// WithSetting sets a key of docs/reference/configuration.md on every node, such as "queue.default_type" to
// "quorum". Start refuses the keys that it assigns itself: names, addresses and the data directory.
func WithSetting(key, value string) Option { return func(o *options) { o.settings[key] = value } }
