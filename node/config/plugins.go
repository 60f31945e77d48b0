package config

// Plugins is RabbitMQ's list of enabled plugins.
type Plugins struct {
	Names []string // sorted
	File  string   // empty if a variable overrides it
}

// WithPlugins returns a copy of c with those settings of fresh that depend on RabbitMQ's list of
// plugins: the protocols other than AMQP, and the listeners for HTTP.
func (c *Config) WithPlugins(fresh *Config) *Config {
	n := *c
	n.Stream, n.MQTT, n.STOMP = fresh.Stream, fresh.MQTT, fresh.STOMP
	n.WebAMQP, n.WebMQTT, n.WebSTOMP = fresh.WebAMQP, fresh.WebMQTT, fresh.WebSTOMP
	n.Dispensable, n.Closed = fresh.Dispensable, fresh.Closed
	n.AMQP.Proxied, n.AMQP.ProxyTrusted = fresh.AMQP.Proxied, fresh.AMQP.ProxyTrusted
	n.WebTLS = fresh.WebTLS
	if len(c.AMQP.TLS.Listen) == 0 { // only plugins use these
		n.AMQP.TLS = fresh.AMQP.TLS
		n.AMQP.TLS.Listen = nil
	}
	n.HTTP.Listen, n.HTTP.TLSListen, n.HTTP.ServerTLS = fresh.HTTP.Listen, fresh.HTTP.TLSListen, fresh.HTTP.ServerTLS
	n.Metrics, n.Stages = fresh.Metrics, fresh.Stages
	n.Plugins = fresh.Plugins
	return &n
}

// ShutOut takes away all listeners but that for other nodes, and the definitions to load.
func (c *Config) ShutOut() {
	for _, p := range c.Protocols() {
		*p.Listen, *p.TLSListen = nil, nil
	}
	c.HTTP.Listen, c.HTTP.TLSListen, c.Metrics.Listen, c.Metrics.TLSListen = "", "", "", ""
	c.Admin.Listen, c.Definitions, c.Reread = "", Definitions{}, nil
}
