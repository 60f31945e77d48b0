package mqtt

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// attachTime is how long a connection waits for the queue to drop the consumer of a lost node.
	attachTime = 10 * time.Second
	// retryPause separates attempts that wait for another node.
	retryPause = 100 * time.Millisecond
	// firstExpiry is the least expiry of a new queue until it has its consumer.
	firstExpiry = time.Minute
)

// persistentSession is a queue, its bindings, and the state of QoS 2 in the vhost's store.
type persistentSession struct {
	*feed
	exact
	name          string
	handle        queue.Handle
	connectExpiry uint32 // conn.expiry, unless a DISCONNECT has changed that
	// bindings holds those of each subscription, by its text. The reader owns it.
	bindings map[string][]cluster.BindingSpec

	// The outbox's lock guards the rest.
	byOffset map[uint64]*flight // the flights from the session's queue
	// newer holds the arrival times of messages with the retain flag, by topic, until newerUntil.
	// Such a message can enter the queue ahead of the retained one that it replaces.
	newer      map[string]int64
	newerUntil int64
	ended      []ended // the latest
}

// openSession resumes, replaces or creates the client's session, and fills c.subscriptions.
func openSession(c *conn) (_ session, present bool, _ error) {
	old, err := c.vhost().MQTTSession(c.clientID, false)
	if old != nil || !c.cleanStart || c.expiry > 0 { // a session that this node knows may have been replaced
		old, err = c.vhost().MQTTSession(c.clientID, true)
	}
	if old != nil && c.cleanStart {
		old, err = nil, c.vhost().DeleteMQTTSession(old)
	}
	switch {
	case err != nil:
		return nil, false, err
	case old == nil && c.expiry == 0:
		s, err := newCleanSession(c)
		if err != nil {
			return nil, false, err
		}
		return &sharing{session: s, conn: c}, false, nil
	case len(c.clientID) > mqttsession.MaxClientID || strings.ContainsAny(c.clientID, "\r\n"):
		return nil, false, wiremqtt.Errorf(wiremqtt.ClientIDNotValid,
			"the client id of a persistent session has at most %d bytes and no line break", mqttsession.MaxClientID)
	}
	if err := c.mayResume(old); err != nil {
		return nil, false, err
	}
	k := &persistentSession{connectExpiry: c.expiry, bindings: map[string][]cluster.BindingSpec{}, byOffset: map[uint64]*flight{}}
	if k.feed, err = newFeed(c); err != nil {
		return nil, false, err
	}
	k.feed.persistent = k
	if present, err = k.open(old); err != nil {
		k.feed.close()
		return nil, false, err
	}
	return k, present, nil
}

// mayResume checks the subscriptions of a session, which may be nil, as if they were new. Another
// user may have made them, or written a filter into the arguments of a binding.
func (c *conn) mayResume(old *mqttsession.Session) error {
	if old == nil {
		return nil
	}
	for s, b := range old.Subscriptions {
		if !c.subscribesBy(b) {
			continue
		}
		_, filter, _ := wiremqtt.SplitFilter(s.Filter)
		if err := c.vhost().CheckMQTTSubscribe(c.protocol.opts.Exchange, filter, c.clientID); err != nil {
			return err
		}
	}
	return nil
}

// subscribesBy reports whether a binding is a subscription, and not an application's own.
func (c *conn) subscribesBy(b cluster.BindingSpec) bool { return b.Source == c.protocol.opts.Exchange }

// expiry returns that of the queue, for which 0 would mean never.
func (k *persistentSession) expiry() time.Duration {
	return time.Duration(max(k.conn.expiry, 1)) * time.Second
}

// open attaches the connection to its queue. old may be nil.
func (k *persistentSession) open(old *mqttsession.Session) (present bool, _ error) {
	v := k.conn.vhost()
	q, err := v.DeclareMQTTSession(k.conn.clientID, max(k.expiry(), firstExpiry))
	if err != nil {
		return false, err
	}
	k.name = q.Name
	if k.handle, err = v.QueueForRead(k.name); err != nil {
		return false, err
	}
	own := &source{queue: k.name, own: true}
	for began := time.Now(); ; {
		if err = k.consume(own, math.MaxUint16); err == nil {
			break
		} else if !hasCode(err, wire.AccessRefused) {
			return false, err
		} else if time.Since(began) > attachTime || !tasks.SleepUnless(k.conn.Ending(), retryPause) {
			return false, wiremqtt.Errorf(wiremqtt.ServerBusy, "another consumer holds queue '%s' or messages of it", k.name)
		}
	}
	if err := k.load(own); err != nil {
		return false, err
	}
	if err := v.SetMQTTExpiry(q.ID, k.expiry()); err != nil {
		return false, err
	}
	if old == nil || old.Queues[1] != nil && old.Queues[1].ID != q.ID { // it has just expired
		return false, nil
	}
	return true, k.resume(old)
}

// resume restores the subscriptions. Those of an imported queue for QoS 0 move to the main queue.
func (k *persistentSession) resume(old *mqttsession.Session) error {
	c := k.conn
	var all subscriptions
	for stored, b := range old.Subscriptions {
		if !c.subscribesBy(b) {
			continue
		}
		s := c.newSubscription(stored.Filter, stored.Options, stored.ID)
		k.bindings[s.text] = append(k.bindings[s.text], b)
		all.put(s)
	}
	for _, s := range all {
		if s.group != "" || k.bindings[s.text][0].Destination != k.name {
			if err := k.add(s); err != nil {
				return err
			}
		}
	}
	c.Out.Lock()
	c.subscriptions = all
	for _, s := range all {
		c.index(s, true)
	}
	c.Out.UnlockForFlush()
	if q := old.Queues[0]; q != nil {
		for range c.Metadata().BindingsTo(c.VHost, meta.ToQueue, q.Name) { // an application still uses it
			return k.consume(&source{queue: q.Name}, math.MaxUint16)
		}
		if _, err := c.vhost().DeleteQueue(q.Name, false, true); hasCode(err, wire.PreconditionFailed) {
			return k.consume(&source{queue: q.Name}, math.MaxUint16) // a later connection deletes it
		}
	}
	return nil
}

// start sends the due PUBRELs first, because their messages are older than those in the queue.
func (k *persistentSession) start() error {
	err := k.check()
	if err == nil {
		k.feed.start()
	}
	return err
}

func (k *persistentSession) subscribe(list []*subscription) {
	for _, s := range list {
		if s.err = k.add(s); s.err != nil && s.group != "" && !s.existed {
			k.leave(s)
		}
	}
	k.conn.Out.Lock()
	defer k.conn.Out.UnlockForFlush()
	k.newerUntil = k.conn.Clock().Now() + attachTime.Milliseconds()
}

// add stores a subscription. It binds before it unbinds, so that a change loses no message.
func (k *persistentSession) add(s *subscription) error {
	if s.group != "" {
		if err := k.join(s); err != nil {
			return err
		}
	}
	b := mqttsession.Subscription{Filter: s.text, Options: s.options, ID: s.id}.Binding(k.conn.protocol.opts.Exchange, k.name)
	if err := k.conn.vhost().SetMQTTBinding(b, true); err != nil {
		return err
	}
	k.bindings[s.text] = slices.DeleteFunc(k.bindings[s.text], b.Same)
	err := k.unbind(s)
	k.bindings[s.text] = append(k.bindings[s.text], b)
	return err
}

func (k *persistentSession) unbind(s *subscription) error {
	for _, b := range k.bindings[s.text] {
		if err := k.conn.vhost().SetMQTTBinding(b, false); err != nil {
			return err
		}
	}
	delete(k.bindings, s.text)
	return nil
}

func (k *persistentSession) unsubscribe(list []*subscription) error {
	for _, s := range list {
		if err := k.unbind(s); err != nil {
			return err
		}
		if k.noteEnd(s); s.group != "" {
			k.leave(s)
		}
	}
	return nil
}

// A retained message enters the session's queue with this in place of its exchange, followed by the
// QoS and the identifier of the subscription, and the time when it was published. The record's own
// time is that of the subscription, from which the queue's TTL counts. Clients cannot declare such
// an exchange.
const (
	retainedPrefix = "amq.retained."
	retainedFormat = retainedPrefix + "%d.%d.%d"
)

// maxNewer bounds persistentSession.newer.
const maxNewer = 1024

func (k *persistentSession) keepRetained(s *subscription, records []block.Record) error {
	for len(records) > 0 {
		var b block.Block
		for ; len(records) > 0; records = records[1:] {
			r := records[0]
			r.Exchange = fmt.Appendf(nil, retainedFormat, s.options.QoS(), s.id, r.Arrived)
			r.Arrived, r.Deadline = k.conn.Clock().Now(), k.conn.Clock().Deadline(r.Arrived, r.Deadline)
			if !b.Fits(&r) {
				break
			}
			var m convert.MQTTMessage
			if k.conn.rules.ToMQTT(nil, &r, &m); m.Origin != k.conn.origin || !s.options.Has(wiremqtt.NoLocal) {
				b.Append(&r)
			}
		}
		if b.Count == 0 {
			break
		}
		result := queue.PublishAndWait(k.conn.Ending(), k.handle, &queue.Publication{Block: b})
		switch {
		case tasks.Closed(k.conn.Ending()):
			return frontend.ErrEnding
		case result == queue.Deleted: // the loss of its consumer ends the connection
			return nil
		case result != queue.Stored:
			return wiremqtt.Errorf(wiremqtt.QuotaExceeded, "queue '%s' has not accepted the retained messages", k.name)
		}
	}
	return nil
}

// match is conn.match for a message from the session's queues.
func (k *persistentSession) match(r *block.Record, m *convert.MQTTMessage) (d delivery, wanted bool) {
	switch {
	case bytes.HasPrefix(r.Exchange, []byte(retainedPrefix)):
		var s subscription
		var published int64
		_, err := fmt.Sscanf(string(r.Exchange), retainedFormat, &s.options, &s.id, &published)
		d.retain = true
		d.add(&s, m)
		return d, err == nil && k.newer[string(m.Topic)] <= published
	case bytes.HasPrefix(r.Exchange, []byte(takenPrefix)):
		var s subscription
		_, err := fmt.Sscanf(string(r.Exchange), takenFormat, &s.options, &s.id)
		d.add(&s, m)
		return d, err == nil
	case len(r.Exchange) == 0 && string(r.RoutingKey) == k.name: // addressed to the session itself
		d.add(&subscription{options: 1}, m)
		return d, true
	case !m.Retain:
	case m.Arrived > k.newerUntil:
		k.newer = nil
	case k.newer == nil:
		k.newer = map[string]int64{string(m.Topic): m.Arrived}
	case len(k.newer) < maxNewer && len(m.Topic) <= maxAliased:
		k.newer[string(m.Topic)] = m.Arrived
	}
	if d, wanted = k.conn.match(r, m); !wanted && !d.echo && k.wantsStray(r) {
		d.qos, wanted = min(m.QoS, 1), true
	}
	return d, wanted
}

func (k *persistentSession) close() {
	c := k.conn
	k.stop()
	k.drain()
	var err error
	if c.expiry != k.connectExpiry && c.expiry > 0 {
		err = c.vhost().SetMQTTExpiry(k.handle.ID(), k.expiry())
	}
	k.feed.close()
	if m, _ := c.vhost().MQTTSession(c.clientID, false); c.expiry == 0 && m != nil && m.Queue().ID == k.handle.ID() {
		if err = c.vhost().EndMQTTSession(m); hasCode(err, wire.PreconditionFailed) {
			return // the session belongs to the next connection
		}
	} else {
		_, _ = k.handle.Status() // the requeued messages must precede the next connection's consumer
	}
	if err != nil {
		c.Log.Warn("an MQTT session keeps its former expiry", "queue", k.name, "error", err)
	}
}
