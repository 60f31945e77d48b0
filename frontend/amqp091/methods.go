package amqp091

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
)

// queueName returns the queue that a method means: an empty name stands for the one declared last
// on the channel.
func (ch *channel) queueName(name string) (string, error) {
	if name != "" {
		return cluster.CleanName(name), nil
	}
	if ch.lastQueue == "" {
		return "", wire.Errorf(wire.NotFound, "no previously declared queue")
	}
	return ch.lastQueue, nil
}

// reply sends m unless the client asked for no answer.
func (ch *channel) reply(noWait bool, m wire.Method) {
	if !noWait {
		ch.answer(m)
	}
}

func (ch *channel) exchangeDeclare(m *wire.ExchangeDeclare) error {
	err := ch.conn.Cluster.DeclareExchange(cluster.ExchangeSpec{
		Name: cluster.CleanName(m.Exchange), Type: m.Type,
		Passive: m.Passive, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal,
		Arguments: m.Arguments,
	})
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CommandInvalid {
		// The specification closes the connection for an unknown type, RabbitMQ 4 only the channel.
		return wire.Errorf(wire.PreconditionFailed, "%s", e.Explanation())
	}
	if err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.ExchangeDeclareOk{})
	return nil
}

func (ch *channel) exchangeDelete(m *wire.ExchangeDelete) error {
	if err := ch.conn.Cluster.DeleteExchange(cluster.CleanName(m.Exchange), m.IfUnused); err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.ExchangeDeleteOk{})
	return nil
}

func (ch *channel) exchangeBind(m *wire.ExchangeBind) error {
	if err := ch.conn.Cluster.BindExchange(cluster.BindingSpec{
		Source: cluster.CleanName(m.Source), Destination: cluster.CleanName(m.Destination), RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	}); err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.ExchangeBindOk{})
	return nil
}

func (ch *channel) exchangeUnbind(m *wire.ExchangeUnbind) error {
	if err := ch.conn.Cluster.UnbindExchange(cluster.BindingSpec{
		Source: cluster.CleanName(m.Source), Destination: cluster.CleanName(m.Destination), RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	}); err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.ExchangeUnbindOk{})
	return nil
}

func (ch *channel) queueDeclare(m *wire.QueueDeclare) error {
	info, err := ch.conn.DeclareQueue(cluster.QueueSpec{
		Name:    cluster.CleanName(m.Queue),
		Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete,
		Arguments: m.Arguments,
	})
	if err != nil {
		return err
	}
	ch.lastQueue = info.Name
	ch.reply(m.NoWait, &wire.QueueDeclareOk{
		Queue: info.Name, MessageCount: uint32(info.Messages), ConsumerCount: uint32(info.Consumers),
	})
	return nil
}

func (ch *channel) queueBind(m *wire.QueueBind) error {
	b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	if err := ch.conn.Cluster.BindQueue(b); err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.QueueBindOk{})
	return nil
}

func (ch *channel) queueUnbind(m *wire.QueueUnbind) error {
	b, err := ch.queueBinding(m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	if err != nil {
		return err
	}
	if err := ch.conn.Cluster.UnbindQueue(b); err != nil {
		return err
	}
	ch.answer(&wire.QueueUnbindOk{})
	return nil
}

// queueBinding resolves the names of queue.bind and queue.unbind. Without queue and routing key the
// last declared queue's name is both.
func (ch *channel) queueBinding(queue, exchange, routingKey string, args wire.Table) (cluster.BindingSpec, error) {
	name, err := ch.queueName(queue)
	if err != nil {
		return cluster.BindingSpec{}, err
	}
	if queue == "" && routingKey == "" {
		routingKey = name
	}
	return cluster.BindingSpec{Source: cluster.CleanName(exchange), Destination: name, RoutingKey: routingKey, Arguments: args}, nil
}

func (ch *channel) queuePurge(m *wire.QueuePurge) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	n, err := ch.conn.Cluster.PurgeQueue(name)
	if err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.QueuePurgeOk{MessageCount: uint32(n)})
	return nil
}

func (ch *channel) queueDelete(m *wire.QueueDelete) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	ch.del.HoldCancels() // basic.cancel for our own consumers comes after delete-ok
	defer ch.del.ResumeCancels()
	n, err := ch.conn.Cluster.DeleteQueue(name, m.IfUnused, m.IfEmpty)
	if err != nil {
		return err
	}
	ch.reply(m.NoWait, &wire.QueueDeleteOk{MessageCount: uint32(n)})
	return nil
}

func (ch *channel) channelFlow(m *wire.ChannelFlow) error {
	if !m.Active {
		return wire.Errorf(wire.NotImplemented, "active=false")
	}
	ch.send(&wire.ChannelFlowOk{Active: true})
	return nil
}

func (ch *channel) confirmSelect(m *wire.ConfirmSelect) error {
	switch ch.pub.Mode() {
	case frontend.ModeTx:
		return wire.Errorf(wire.PreconditionFailed, "cannot switch from tx to confirm mode")
	case frontend.ModePlain:
		// What was published before has no sequence number.
		ch.flush(false)
		ch.pub.SelectConfirm()
	}
	ch.reply(m.NoWait, &wire.ConfirmSelectOk{})
	return nil
}

func (ch *channel) txSelect() error {
	switch ch.pub.Mode() {
	case frontend.ModeConfirm:
		return wire.Errorf(wire.PreconditionFailed, "cannot switch from confirm to tx mode")
	case frontend.ModePlain:
		// What was published and settled before is not part of the transaction.
		ch.flush(false)
		ch.del.SelectTx()
		ch.pub.SelectTx()
	}
	ch.send(&wire.TxSelectOk{})
	return nil
}

var errNotTransactional = wire.Errorf(wire.PreconditionFailed, "channel is not transactional")

func (ch *channel) txCommit() error {
	if ch.pub.Mode() != frontend.ModeTx {
		return errNotTransactional
	}
	done := make(chan error, 1)
	ch.pub.Commit(func(err error) { done <- err })
	select {
	case err := <-done:
		if err != nil {
			return err
		}
	case <-ch.conn.Ending():
		return nil // the client has gone
	}
	ch.answer(&wire.TxCommitOk{})
	return nil
}

func (ch *channel) txRollback() error {
	if ch.pub.Mode() != frontend.ModeTx {
		return errNotTransactional
	}
	ch.pub.Rollback()
	ch.send(&wire.TxRollbackOk{})
	return nil
}
