package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp091"
	"github.com/brokerd/brokerd/frontend/amqp10"
	"github.com/brokerd/brokerd/frontend/stream"
	"github.com/brokerd/brokerd/frontend/transport"
)

// protocols has the constructor for each ports.Kind.Protocol. A node calls it once, and only if the
// protocol has a listener.
var protocols = map[string]func(*Node) (frontend.Protocol, error){
	"mqtt":   (*Node).newMQTTProtocol,
	"stomp":  (*Node).newSTOMPProtocol,
	"amqp":   (*Node).newAMQPProtocol,
	"stream": (*Node).newStreamProtocol,
}

// newAMQPProtocol returns both versions of AMQP, which share their listeners and settings.
func (n *Node) newAMQPProtocol() (frontend.Protocol, error) {
	o := amqpOptions(n.cfg)
	older, err := amqp091.New(o)
	return amqp10.New(amqp10.Options{Product: o.Product, Version: o.Version, Release: o.Release, ChannelMax: o.ChannelMax,
		FrameMax: o.FrameMax, Heartbeat: o.Heartbeat, VHost: n.cfg.DefaultVHost}, older), err
}

func (n *Node) newStreamProtocol() (frontend.Protocol, error) {
	c, s := n.cfg, &n.cfg.Stream
	return stream.New(stream.Options{Product: c.AMQP.Product, Version: c.AMQP.Version, Release: Release, FrameMax: s.FrameMax,
		Heartbeat: s.Heartbeat, Advertised: stream.Endpoint(s.Advertised), AdvertisedTLS: stream.Endpoint(s.AdvertisedTLS)}), nil
}

// listen opens the listeners for clients.
func (n *Node) listen(ctx context.Context) (err error) {
	if n.cfg.TLSListener() != "" {
		if n.certs, err = amqpCertificates(n.cfg, n.log); err != nil {
			return err
		}
	}
	if n.cfg.WebCert != "" {
		if n.webCerts, err = webCertificates(n.cfg, n.log); err != nil {
			return err
		}
	}
	made, services := make(map[string]frontend.Protocol), make(map[string]string)
	for _, l := range n.cfg.Protocols() {
		if len(*l.Listen)+len(*l.TLSListen) == 0 {
			continue
		}
		p := made[l.Protocol()]
		if p == nil {
			if p, err = protocols[l.Protocol()](n); err != nil {
				return err
			}
			made[l.Protocol()] = p
		}
		certs := n.certs
		if l.Web() {
			certs = cmp.Or(n.webCerts, certs)
			p = frontend.OverWebSocket(p, l.Purpose, transport.WebOptions{Path: *l.Path, Subprotocols: l.Subprotocols, Origins: n.cfg.WebOrigins})
		}
		if !slices.Contains(n.cfg.AMQP.Proxied, l.Section) {
			p = frontend.WithoutProxy(p)
		}
		services[l.Section] = p.Names().Service
		if len(*l.Listen) > 0 {
			err = n.excuse(l.Section+".listen", n.server.Listen(ctx, p, nil, *l.Listen...))
		}
		if err == nil && len(*l.TLSListen) > 0 {
			err = n.excuse(l.Section+".tls.listen", n.server.Listen(ctx, p, certs.Config(), *l.TLSListen...))
		}
		if err != nil {
			return err
		}
	}
	n.services = services
	return nil
}

// excuse logs and drops the error of a listener that the node can do without.
func (n *Node) excuse(key string, err error) error {
	if err == nil || !slices.Contains(n.cfg.Dispensable, key) {
		return err
	}
	n.log.Error(key+" stays closed", "cause", err)
	return nil
}

// ProtocolAddrs returns the plain or the TLS addresses of the protocol with this section of the
// configuration, such as "stream".
func (n *Node) ProtocolAddrs(section string, secure bool) []string {
	return texts(n.server.Addrs(n.services[section], secure))
}
