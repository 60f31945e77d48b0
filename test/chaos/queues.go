package chaos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// lastReader starts the names of the clients that read each stream after the faults.
const lastReader = "last-reader"

// A translation puts the operations on messages into the terms of package contract.
type translation struct {
	contract.History
	traits      map[string]*Traits
	queues      map[string]*contract.Queue
	connections map[[2]string]*contract.Connection // by client and queue
	heard       map[string]time.Duration           // when a client got its last message
}

func (op *Op) span() contract.Span {
	return contract.Span{From: time.Duration(op.Start), To: time.Duration(op.End)}
}

// translate returns the history of the queues, streams and MQTT sessions, with all faults.
func translate(ops []Op, traits map[string]*Traits) *contract.History {
	t := &translation{traits: traits, queues: map[string]*contract.Queue{}, connections: map[[2]string]*contract.Connection{}, heard: map[string]time.Duration{}}
	t.RealTime, t.Incidents = true, incidents(ops)
	target := map[string]string{} // by message
	for i := range ops {
		switch op := &ops[i]; op.Kind {
		case Publish, Append:
			q := t.queue(op.Name)
			q.Publishes, target[op.Message] = append(q.Publishes, t.publish(op)), op.Name
		case Deliver:
			t.heard[op.Client] = max(t.heard[op.Client], time.Duration(op.Start))
		}
	}
	for i := range ops {
		switch op := &ops[i]; op.Kind {
		case Deliver, Read:
			into := &t.queue(op.Name).Deliveries
			if source := traits[target[op.Message]]; source != nil && source.Letters == op.Name {
				into = &t.queue(target[op.Message]).Letters
			} else if op.Kind == Read && strings.HasPrefix(op.Client, lastReader) {
				into = &t.queue(op.Name).Reread
			}
			*into = append(*into, t.delivery(op))
		case Interrupt:
			q := t.queue(op.Name)
			q.Connections = append(q.Connections, &contract.Connection{Span: op.span(), Name: op.Client, Node: nodeName(op.Node), Prefetch: 1, Err: errors.New(op.Error)})
		}
	}
	t.addSessions(ops)
	for _, name := range sorted(t.queues) {
		q := t.queues[name]
		slices.SortStableFunc(q.Publishes, func(a, b *contract.Publish) int { return cmp.Compare(a.From, b.From) })
		slices.SortStableFunc(q.Deliveries, func(a, b *contract.Delivery) int { return cmp.Compare(a.From, b.From) })
		t.Queues = append(t.Queues, q)
	}
	return &t.History
}

func (t *Traits) queueType() contract.Type {
	switch {
	case t != nil && t.Stream:
		return contract.Stream
	case t != nil && t.Quorum:
		return contract.Quorum
	}
	return contract.Classic
}

func (t *translation) queue(name string) *contract.Queue {
	if t.queues[name] != nil {
		return t.queues[name]
	}
	is := cmp.Or(t.traits[name], new(Traits))
	q := &contract.Queue{Name: name, Traits: contract.Traits{Type: is.queueType(), MaxLength: is.MaxLength, TTL: is.Lifetime,
		MaxSize: is.MaxBytes > 0, Priorities: is.Priorities > 0, SingleActive: is.Single, Groups: is.Grouped}}
	if is.MaxLength > 0 {
		q.Overflow = contract.DropHead
	}
	if is.Letters != "" {
		q.DeadLetters = t.traits[is.Letters].queueType()
	}
	t.queues[name] = q
	return q
}

// connection returns the channel of an operation. It is known to last until its last delivery.
func (t *translation) connection(op *Op) *contract.Connection {
	key := [2]string{op.Client, op.Name}
	if t.connections[key] == nil {
		t.connections[key] = &contract.Connection{Span: contract.Span{To: t.heard[op.Client]}, Name: op.Client, Client: op.Client, Node: nodeName(op.Node)}
	}
	return t.connections[key]
}

func (t *translation) publish(op *Op) *contract.Publish {
	return &contract.Publish{Span: op.span(), By: t.connection(op), Serial: serialOf(op.Message),
		Message: contract.Message{ID: op.Message, Key: op.Group, Priority: op.Priority, Transient: op.Transient, QoS: op.QoS},
		Outcome: map[Outcome]contract.Outcome{OK: contract.Confirmed, Fail: contract.Refused}[op.Outcome]}
}

var outcomes = map[Settled]contract.Outcome{Acked: contract.Acked, Committed: contract.Acked, Requeued: contract.Requeued, Rejected: contract.Rejected}

func (t *translation) delivery(op *Op) *contract.Delivery {
	d := &contract.Delivery{Span: op.span(), ID: op.Message, By: t.connection(op), Offset: int64(op.Offset), Outcome: outcomes[op.Settled],
		Marked: op.Redelivered && op.Kind == Deliver, Resumed: op.Redelivered && op.Kind == Read}
	if op.Settled == Committed && op.Outcome == OK {
		d.Committed = d.To
	}
	switch {
	case op.Worked > 0:
		d.To = time.Duration(op.Worked)
	case op.Settled == Requeued, op.Settled == Dropped: // the message may be back before the operation ends
		d.To = d.From
	}
	return d
}

// messageID names the n-th message of a channel.
func messageID(channel string, n int64) string { return channel + "/" + strconv.FormatInt(n, 10) }

func serialOf(id string) int {
	serial, _ := strconv.Atoi(id[strings.LastIndexByte(id, '/')+1:]) // the clients make only valid ids
	return serial
}

// nodeName returns what the reports of package contract call a node.
func nodeName(index int) string { return fmt.Sprint("node", index) }
