package cluster

import (
	"bytes"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Global parameters that choose the vhost of an MQTT client. Each is a JSON object of vhost names.
const (
	MQTTCertificateVHosts = "mqtt_default_vhosts"        // by the subject of the certificate
	MQTTPortVHosts        = "mqtt_port_to_vhost_mapping" // by the port of the listener
)

// PublishingRules returns the rules for the routing keys of new messages from MQTT.
func (a *Access) PublishingRules() convert.TopicRules {
	b, rules := a.broker, a.broker.opts.Topics
	if rules.Sparkplug && !b.knowsSparkplug.Load() {
		rules.Sparkplug = b.State().Knows(meta.FeatureSparkplug)
		b.knowsSparkplug.Store(rules.Sparkplug)
	}
	return rules
}

// CheckMQTTPublish returns 403 unless the user may write to the exchange with the routing key of
// the whole topic.
func (a *Access) CheckMQTTPublish(exchange string, topic []byte) error {
	if err := a.CheckPublish(exchange); err != nil || !a.user.RestrictsTopics() {
		return err
	}
	return a.checkMQTTTopic(auth.Write, exchange, a.broker.opts.Topics.AppendKey(nil, topic))
}

// CheckMQTTWill is CheckMQTTPublish after the connection has ended, perhaps because its login has.
func (a *Access) CheckMQTTWill(exchange string, topic []byte) error {
	if _, err := a.user.Current(); err != nil {
		return errAccessRefused(auth.Cause(err))
	}
	if !a.user.AllowsVHost(a.vhost) {
		return errVHostRefused(a.user, a.vhost)
	}
	return a.CheckMQTTPublish(exchange, topic)
}

// CheckMQTTSubscribe returns 403 unless the user may bind to the exchange with the key of a filter.
func (a *Access) CheckMQTTSubscribe(exchange, filter, clientID string) error {
	if err := a.check(auth.Read, resource{kindExchange, exchange, a.vhost}); err != nil || !a.user.RestrictsTopics() {
		return err
	}
	key := a.broker.opts.Topics.AppendKey(nil, []byte(filter))
	// With the id "#", a permission for "own.{client_id}" would cover the topics of all clients.
	if slices.ContainsFunc(strings.Split(clientID, "."), func(word string) bool { return word == "*" || word == "#" }) && bytes.Contains(key, []byte(clientID)) {
		return errAccessRefused("the client id '" + clientID + "' would act as a wildcard in topic permissions")
	}
	if len(key) > block.MaxNameLen { // its binding is cut short, and so collects more
		if err := a.checkMQTTTopic(auth.Read, exchange, []byte(a.broker.opts.Topics.KeyOfBinding(convert.BindingKey(filter)))); err != nil {
			return err
		}
	}
	return a.checkMQTTTopic(auth.Read, exchange, key)
}

// checkMQTTTopic is checkTopic whether or not the exchange exists, because subscriptions and
// retained messages do not depend on that.
func (a *Access) checkMQTTTopic(op auth.Operation, exchange string, key []byte) error {
	if a.user.Grants.AllowsTopic(op, auth.Resource{Kind: kindExchange, Name: exchange, VHost: a.vhost}, key) {
		return nil
	}
	return a.errTopic(op, exchange, key)
}

// CheckMQTTSession returns 403 if a client would discard, resume or create a persistent session
// without permission. It goes by this node's metadata; those operations check again.
func (a *Access) CheckMQTTSession(clientID string, cleanStart, persistent bool) error {
	r := resource{kindQueue, meta.SessionQueue(clientID, 1), a.vhost}
	if !persistent && a.broker.State().Queue(a.vhost, r.name) == nil {
		return nil
	}
	if err := a.check(auth.Configure, r); err != nil || cleanStart && !persistent {
		return err
	}
	return a.check(auth.Read, r)
}
