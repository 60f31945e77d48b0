package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// loops names, for each queue, a message that ends its consumers, or else one that they have requeued
// more often than the default delivery limit allows, and one that keeps returning through a retry queue.
func (d *diagnosis) loops() {
	named := map[uint64]bool{}
	for q, m := range d.Broker.CrashingMessages() {
		named[q.ID] = true
		d.crashLoop(q, m)
	}
	for q, m := range d.Broker.LoopingMessages(policy.DefaultDeliveryLimit) {
		if !named[q.ID] {
			d.requeueLoop(q, m)
		}
	}
	for q := range d.backlogs {
		if stats, _ := d.Broker.QueueStats(q.ID); stats.Waits.Loop != nil {
			d.retryLoop(q, stats.Waits.Loop)
		}
	}
}

// nameOf says which message of its queue m is.
func nameOf(m *queue.Peeked) string {
	name := fmt.Sprintf("the message at offset %d", m.Offset)
	if p, err := wire.ParseProperties(m.Record.Properties); err == nil {
		name += " " + marksOf(string(m.Record.RoutingKey), p.MessageID)
	}
	return name
}

func (d *diagnosis) crashLoop(q *meta.Queue, m cluster.CrashingMessage) {
	fate := "discards"
	remedy := fmt.Sprintf("to keep it, pause the queue, move the message to another queue (%s), and resume", shell.Help("messages move"))
	if x := d.Broker.SettingsOf(q).DeadLetterExchange; x != nil {
		fate = "dead-letters"
		remedy = fmt.Sprintf("find out why it ends its consumers; it is kept if the dead-letter exchange '%s' routes it to a queue", *x)
	}
	d.found(warning, &adminv1.Finding{
		Vhost: q.VHost, Object: q.Name,
		Finding: fmt.Sprintf("a message of queue '%s' loops: the consumers that get it are lost before they settle it", q.Name),
		Evidence: fmt.Sprintf("%s has failed %d times and is now delivered alone; the queue %s it at failure %d",
			nameOf(m.Peeked), m.Failures, fate, m.Limit+1),
		Remedy: remedy,
	})
}

func (d *diagnosis) requeueLoop(q *meta.Queue, m *queue.Peeked) {
	d.found(warning, &adminv1.Finding{
		Vhost: q.VHost, Object: q.Name,
		Finding:  fmt.Sprintf("a message of queue '%s' loops: consumers requeue it again and again", q.Name),
		Evidence: fmt.Sprintf("%s was requeued %d times", nameOf(m), m.Failures),
		Remedy: fmt.Sprintf("reject it without requeue, or set delivery-limit and dead-letter-exchange by a policy (%s), "+
			"and check that they apply (%s)", shell.Help("policies set"), shell.Offer(d.ClusterID, "policies effective", q.Name).In(q.VHost)),
		Changes: d.causes.ofSettings(q.VHost, q.Name, requeueKeys).texts(),
	})
}

func (d *diagnosis) retryLoop(q *meta.Queue, l *queue.RetryLoop) {
	f := &adminv1.Finding{Vhost: q.VHost, Object: q.Name,
		Evidence: fmt.Sprintf("the message %s was retried %d times", marksOf(l.RoutingKey, l.MessageID), l.Rounds)}
	if l.Republished { // applications also poll this way on purpose
		f.Finding = fmt.Sprintf("a message of retry queue '%s' loops: a client publishes it there again and again", q.Name)
		f.Remedy = fmt.Sprintf("if that is not intended, move it to another queue (%s), and let the client limit its retries",
			shell.Help("messages move"))
		d.found(info, f)
		return
	}
	f.Finding = fmt.Sprintf("a message of queue '%s' loops: it fails again and again, and dead-lettering brings it back", q.Name)
	f.Remedy = fmt.Sprintf("pause the queue until the message is back, move it to another queue (%s), and resume; ",
		shell.Help("messages move")) +
		"delivery-limit does not end this loop, so let consumers check the count in x-death, or use delayed retries (docs/retries.md)"
	f.Changes = d.causes.ofSettings(q.VHost, q.Name, letterKeys).texts()
	d.found(warning, f)
}

// marksOf says by what a message can be found. id may be empty.
func marksOf(routingKey, id string) string {
	if id == "" {
		return fmt.Sprintf("with routing key %q", routingKey)
	}
	return fmt.Sprintf("with routing key %q and message_id %q", routingKey, id)
}
