package node

import (
	"cmp"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/mqtt"
	"github.com/brokerd/brokerd/frontend/transport"
)

func (n *Node) newMQTTProtocol() (frontend.Protocol, error) {
	c := &n.live.Load().MQTT
	o := mqtt.Options{
		VHost: cmp.Or(c.VHost, n.cfg.DefaultVHost), Exchange: c.Exchange,
		AlwaysPasswords: c.AlwaysPasswords, DenyAnonymous: !c.AllowAnonymous, CertificateLogin: c.CertificateLogin,
		IgnoreColons: c.IgnoreColons, KeepUnauthorized: !c.DisconnectUnauthorized,
		MaxSessionExpiry: c.MaxSessionExpiry, MaxKeepAlive: c.MaxKeepAlive,
		MaxPacketSize: c.MaxPacketSize, MaxConnectSize: c.MaxConnectSize,
		Prefetch: c.Prefetch, ReceiveMaximum: c.ReceiveMaximum,
		TopicAliases: c.TopicAliases, MaxSubscriptions: c.MaxSubscriptions,
	}
	if from := transport.UserFrom(c.ClientIDFrom); from.Valid() {
		o.ClientIDFrom = from
	}
	return mqtt.New(o), nil
}

// mqttMemory bounds the MQTT stores. The default leaves room for a snapshot, which copies them.
func (n *Node) mqttMemory() int64 {
	if !n.clustered.Load().Adopted(upgrade.MQTTStoreLimit) {
		return 0
	}
	return cmp.Or(n.cfg.MQTT.MaxStoreMemory, n.live.Load().Memory.Limit/4)
}

// publishWills lets the node publish the wills that lost nodes have left in the stores that it leads.
func (n *Node) publishWills() {
	n.broker.MQTT().PublishWillsBy(mqtt.WillPublisher(n.server, n.broker, n.log))
}
