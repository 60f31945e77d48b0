package mqttsession

import (
	"bytes"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// CheckMQTTPublish returns 403 unless the user may write to the exchange with the routing key of
// the whole topic.
func (a Access) CheckMQTTPublish(exchange string, topic []byte) error {
	if err := a.CheckPublish(exchange); err != nil || !a.User().RestrictsTopics() {
		return err
	}
	return a.CheckKey(auth.Write, exchange, a.TopicRules().AppendKey(nil, topic))
}

// CheckMQTTWill is CheckMQTTPublish after the connection has ended, perhaps because its login has.
func (a Access) CheckMQTTWill(exchange string, topic []byte) error {
	if err := a.CheckLogin(); err != nil {
		return err
	}
	return a.CheckMQTTPublish(exchange, topic)
}

// CheckMQTTSubscribe returns 403 unless the user may bind to the exchange with the key of a filter.
func (a Access) CheckMQTTSubscribe(exchange, filter, clientID string) error {
	if err := a.CheckExchange(auth.Read, exchange); err != nil || !a.User().RestrictsTopics() {
		return err
	}
	key := a.TopicRules().AppendKey(nil, []byte(filter))
	// With the id "#", a permission for "own.{client_id}" would cover the topics of all clients.
	if slices.ContainsFunc(strings.Split(clientID, "."), func(word string) bool { return word == "*" || word == "#" }) && bytes.Contains(key, []byte(clientID)) {
		return wire.Errorf(wire.AccessRefused, "the client id '%s' would act as a wildcard in topic permissions", clientID)
	}
	if len(key) > block.MaxNameLen { // its binding is cut short, and so collects more
		if err := a.CheckKey(auth.Read, exchange, []byte(a.TopicRules().KeyOfBinding(convert.BindingKey(filter)))); err != nil {
			return err
		}
	}
	return a.CheckKey(auth.Read, exchange, key)
}

// CheckMQTTSession returns 403 if a client would discard, resume or create a persistent session
// without permission. It goes by this node's metadata; those operations check again.
func (a Access) CheckMQTTSession(clientID string, cleanStart, persistent bool) error {
	name := meta.SessionQueue(clientID, 1)
	if !persistent && a.State().Queue(a.VHost(), name) == nil {
		return nil
	}
	if err := a.CheckQueue(auth.Configure, name); err != nil || cleanStart && !persistent {
		return err
	}
	return a.CheckQueue(auth.Read, name)
}
