package node

import (
	"cmp"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/stomp"
)

func (n *Node) newSTOMPProtocol() (frontend.Protocol, error) {
	c, s := n.cfg, &n.live.Load().STOMP
	o := stomp.Options{VHost: cmp.Or(s.VHost, c.DefaultVHost), User: s.User, Password: s.Password,
		AlwaysPasswords: s.AlwaysPasswords, CertLogin: s.CertLogin, HTTPLogin: s.HTTPLogin, ImplicitConnect: s.ImplicitConnect,
		TopicExchange: s.TopicExchange, NackDrops: !s.NackRequeue, FrameMax: s.FrameMax, MaxConnectSize: s.MaxConnectSize, Binary: s.WebFrames == "binary"}
	if !s.HideServer {
		o.Server = c.AMQP.Product + "/" + c.AMQP.Version
	}
	return stomp.New(o), nil
}
