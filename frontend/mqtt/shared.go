package mqtt

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

const (
	// sharedPrefetch bounds the messages that one member withholds from the others.
	sharedPrefetch = 128
	// joinTries bounds the attempts to join a queue that its last member is deleting.
	joinTries = 5
)

// join makes the client a consumer of a shared subscription's queue.
func (f *feed) join(s *subscription) (err error) {
	c, name := f.conn, mqttsession.SharedQueue(s.group, s.filter)
	if s.options.QoS() == 2 && (f.persistent == nil || !upgrade.SharedQoS2.In(c.Metadata())) {
		s.options--
	}
	if old := f.sources[name]; old != nil {
		c.Out.Lock()
		defer c.Out.UnlockForFlush()
		old.shared = s
		return nil
	}
	for range joinTries {
		if err = c.vhost().DeclareSharedQueue(name); err == nil {
			err = f.consume(&source{queue: name, shared: s}, sharedPrefetch)
		}
		if !hasCode(err, wire.NotFound) {
			break
		}
	}
	if err == nil { // the consumer now keeps the queue from being deleted
		err = c.vhost().SetMQTTBinding(cluster.BindingSpec{Source: c.protocol.opts.Exchange, Destination: name, RoutingKey: convert.BindingKey(s.filter)}, true)
	}
	if err != nil {
		f.leave(s)
	}
	return err
}

// leave undoes join. The client still gets the messages that the queue has assigned to it.
func (f *feed) leave(s *subscription) {
	name := mqttsession.SharedQueue(s.group, s.filter)
	f.channel.Deliveries.Cancel(name)
	delete(f.sources, name)
	f.conn.vhost().LeaveSharedQueue(name)
}

func hasCode(err error, code wire.ReplyCode) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == code
}

// sharing adds shared subscriptions to a clean session.
type sharing struct {
	session
	conn *conn
	feed *feed // nil before the first
}

func unshared(list []*subscription) []*subscription {
	return slices.DeleteFunc(slices.Clone(list), func(s *subscription) bool { return s.group != "" })
}

func (h *sharing) subscribe(list []*subscription) {
	for _, s := range list {
		if s.group != "" && h.feed == nil {
			if h.feed, s.err = newFeed(h.conn); s.err == nil {
				h.feed.start()
			}
		}
		if s.group != "" && s.err == nil {
			s.err = h.feed.join(s)
		}
	}
	h.session.subscribe(unshared(list))
}

func (h *sharing) unsubscribe(list []*subscription) error {
	for _, s := range list {
		if s.group != "" {
			h.feed.leave(s)
		}
	}
	return h.session.unsubscribe(unshared(list))
}

func (h *sharing) acknowledged(a wiremqtt.Ack) error {
	if h.feed != nil && a.ID >= firstSharedID {
		return h.feed.acknowledged(a)
	}
	return h.session.acknowledged(a)
}

func (h *sharing) flush() {
	if h.session.flush(); h.feed != nil {
		h.feed.flush()
	}
}

func (h *sharing) close() {
	if h.session.close(); h.feed == nil {
		return
	}
	h.feed.stop()
	h.feed.close()
	for name := range h.feed.sources {
		h.conn.vhost().LeaveSharedQueue(name)
	}
}
