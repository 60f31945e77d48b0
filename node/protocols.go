package node

import (
	"context"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp091"
	"github.com/brokerd/brokerd/frontend/amqp10"
	"github.com/brokerd/brokerd/frontend/stream"
	"github.com/brokerd/brokerd/node/config"
)

// protocols has an entry for each section of config.Config.Protocols.
var protocols = map[string]struct {
	service string // see frontend.Names
	secure  string // what operators call its TLS listeners; the plain ones have the section's name
	make    func(*config.Config) (frontend.Protocol, error)
}{
	"amqp":   {amqp091.Service, "amqps", newAMQPProtocol},
	"stream": {stream.Service, "stream/ssl", newStreamProtocol},
}

// newAMQPProtocol returns both versions of AMQP, which share their listeners and settings.
func newAMQPProtocol(c *config.Config) (frontend.Protocol, error) {
	o := amqpOptions(c)
	older, err := amqp091.New(o)
	return amqp10.New(amqp10.Options{Product: o.Product, Version: o.Version, Release: o.Release, ChannelMax: o.ChannelMax,
		FrameMax: o.FrameMax, Heartbeat: o.Heartbeat, VHost: c.DefaultVHost}, older), err
}

func newStreamProtocol(c *config.Config) (frontend.Protocol, error) {
	s := &c.Stream
	return stream.New(stream.Options{Product: c.AMQP.Product, Version: c.AMQP.Version, Release: Release, FrameMax: s.FrameMax,
		Heartbeat: s.Heartbeat, Advertised: stream.Endpoint(s.Advertised), AdvertisedTLS: stream.Endpoint(s.AdvertisedTLS)}), nil
}

// listen opens the listeners for clients. All protocols share the certificates of amqp.tls.
func (n *Node) listen(ctx context.Context) (err error) {
	if n.cfg.TLSListener() != "" {
		if n.certs, err = amqpCertificates(n.cfg, n.log); err != nil {
			return err
		}
	}
	for _, l := range n.cfg.Protocols() {
		p, err := protocols[l.Section].make(n.cfg)
		if err == nil && len(*l.Listen) > 0 {
			err = n.server.Listen(ctx, p, nil, *l.Listen...)
		}
		if err == nil && len(*l.TLSListen) > 0 {
			err = n.server.Listen(ctx, p, n.certs.Config(), *l.TLSListen...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ProtocolAddrs returns the plain or the TLS addresses of the protocol with this section of the
// configuration, such as "stream".
func (n *Node) ProtocolAddrs(section string, secure bool) []string {
	return texts(n.server.Addrs(protocols[section].service, secure))
}
