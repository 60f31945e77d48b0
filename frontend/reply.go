package frontend

import (
	"encoding/base64"
	"slices"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/transport"
)

// Direct reply-to (docs/behaviour.md 16): a requester consumes from the pseudo queue ReplyQueue.
// The reply-to property of its requests becomes a name that cannot be guessed, and what is
// published to the default exchange with that name as its routing key goes straight to the
// requester's outbox. There is no queue: a reply that finds no requester, or one that does not
// read, is lost.

const (
	// ReplyQueue is the queue name and the reply-to property that requesters use.
	ReplyQueue = "amq.rabbitmq.reply-to"
	// replyPrefix starts the name of every reply consumer. g1 is the version of the rest: the node
	// ID in base64, a dot, and a random key.
	replyPrefix = ReplyQueue + ".g1"
	// replySuffix imitates the base64 padding of RabbitMQ's names.
	replySuffix = "=="
)

// replies is the registry of a server's reply consumers.
type replies struct {
	node   string
	prefix string // of the names of this node
	// send hands a message to another node, see Options.SendReply. nil: there is none.
	send func(node, vhost string, name, record, tail []byte) bool
	// ask asks another node for consumers, see Options.FindReplies.
	ask func(node, vhost string, names [][]byte) []bool

	mu     sync.RWMutex
	byName map[string]*replyConsumer
}

func newReplies(o *Options) *replies {
	return &replies{
		node:   o.NodeID,
		send:   o.SendReply,
		ask:    o.FindReplies,
		prefix: replyPrefix + base64.RawURLEncoding.EncodeToString([]byte(o.NodeID)) + ".",
		byName: make(map[string]*replyConsumer),
	}
}

// isReplyName reports whether a routing key can be the name of a reply consumer.
func isReplyName(key []byte) bool {
	return len(key) > len(replyPrefix) && string(key[:len(replyPrefix)]) == replyPrefix
}

// replyNode returns the node of the consumer that a name belongs to, "" if that cannot be read.
func replyNode(name []byte) string {
	tag, _, ok := strings.Cut(string(name[len(replyPrefix):]), ".")
	if !ok {
		return ""
	}
	node, err := base64.RawURLEncoding.DecodeString(tag)
	if err != nil {
		return ""
	}
	return string(node)
}

// HasReply answers another node's Options.FindReplies for one name. It does not block.
func (s *Server) HasReply(vhost string, name []byte) bool { return s.replies.find(name, vhost) != nil }

// DeliverReply hands a message that was published on another node to the reply consumer with that
// name. record is as block.Parse reads it. It does not wait.
func (s *Server) DeliverReply(vhost string, name, record, tail []byte) {
	if c := s.replies.find(name, vhost); c != nil {
		c.deliver(&block.Block{Records: record, Tail: tail, Count: 1})
	}
}

// find returns the consumer with the given name, nil if there is none in the vhost.
func (r *replies) find(name []byte, vhost string) *replyConsumer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if c := r.byName[string(name)]; c != nil && c.del.c.VHost == vhost {
		return c
	}
	return nil
}

func (r *replies) add(c *replyConsumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byName[c.name] = c
}

func (r *replies) remove(c *replyConsumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byName, c.name)
}

// replyTargets adds the reply consumers named by the message's routing keys to its targets, each
// once. It reports whether any key is a reply name; such a route cannot be cached, because
// consumers come and go. A consumer on another node is assumed to exist; see outgoingReplies.
func (p *Publisher) replyTargets() (some bool) {
	all, r := p.c.srv.replies, &p.route
	look := func(key []byte) {
		if !isReplyName(key) {
			return
		}
		some = true
		if slices.ContainsFunc(r.targets, func(q *routing.Queue) bool { return q.Def.Name == string(key) }) {
			return
		}
		switch c := all.find(key, p.c.VHost); {
		case c != nil:
			r.targets = append(r.targets, &c.target)
		case all.send != nil:
			if node := replyNode(key); node != "" && node != all.node {
				r.targets = append(r.targets, p.remoteReply(node, string(key)))
			}
		}
	}
	look(r.parsed.RoutingKey)
	for _, k := range p.props.keys {
		look(k)
	}
	return some
}

// replyConsumer is the consumer of a channel's replies. For publishers it is a queue.
type replyConsumer struct {
	queue.Handle // nil: publishers only call Publish
	del          *Deliveries
	consumer     Consumer    // what the Sender sees; it has no queue
	piece        queue.Piece // scratch space of deliver; guarded by del.mu
	name         string
	target       routing.Queue // in routes: its Handle is the consumer itself
	lossy        bool          // a dropped reply was logged; guarded by del.mu
}

// Publish implements queue.Handle.
func (r *replyConsumer) Publish(p *queue.Publication) {
	size := p.Block.Size()
	r.deliver(&p.Block)
	if p.Block.Bodies < transport.ShareBody {
		block.PutArena(p.Block.Records) // else the outbox may refer to a body in it
	}
	if p.Batch != nil {
		p.Batch.Done()
	}
	if p.Flow != nil {
		p.Flow.Done(size)
	}
}

// deliver sends the messages to the requester, or drops them if its outbox overflows.
func (r *replyConsumer) deliver(b *block.Block) {
	d := r.del
	defer d.c.Out.Flush(b.Count == 1) // after the locks are released
	d.mu.Lock()
	defer d.mu.Unlock()
	count := b.Count
	if g := r.consumer.CreditSource; g != nil {
		count = g.Reserve(count)
		defer func() { g.Unreserve(count) }()
	} else if d.reply != r {
		return
	}
	out := d.c.Out
	out.Lock()
	defer out.UnlockForFlush()
	switch {
	case out.Stopped() || out.Broken():
	case count > 0 && !out.Overflows():
		r.piece = queue.Piece{Records: b.Records, Tail: b.Tail, Count: count, Bytes: b.Size()}
		d.ch.owner.Send(&r.consumer, d.nextTag, &r.piece)
		r.piece = queue.Piece{}
		d.nextTag, count = d.nextTag+uint64(count), 0
	case !r.lossy:
		r.lossy = true
		d.c.Log.Warn("direct replies are dropped, as their requester does not read", "user", d.c.UserName(), "vhost", d.c.VHost, "name", d.c.Name)
	}
}

// ConsumeReplies starts the channel's consumer of ReplyQueue, which must have NoAck. It does not
// block.
func (d *Deliveries) ConsumeReplies(m Subscription) error {
	tag := m.tag()
	d.mu.Lock()
	switch {
	case d.consumers[tag] != nil:
		d.mu.Unlock()
		return errTagInUse(tag)
	case !m.NoAck:
		d.mu.Unlock()
		return wire.Errorf(wire.PreconditionFailed, "reply consumer cannot acknowledge")
	case d.reply != nil:
		d.mu.Unlock()
		return wire.Errorf(wire.PreconditionFailed, "reply consumer already set")
	}
	all := d.c.srv.replies
	r := d.newReplyConsumer()
	d.reply = r
	r.consumer.Tag, r.consumer.NoAck, r.consumer.announced = tag, true, m.Silent
	d.announce(&r.consumer)
	d.mu.Unlock()
	all.add(r) // last, so that no reply precedes Sender.Started
	d.ch.forgetProperties()
	return nil
}

func (d *Deliveries) newReplyConsumer() *replyConsumer {
	r := &replyConsumer{del: d, name: d.c.srv.replies.prefix + randomName() + replySuffix}
	r.target = routing.Queue{Def: &meta.Queue{VHost: d.c.VHost, Name: r.name}, Handle: r}
	return r
}

// endReplies ends the reply consumer, if there is one. No more deliveries come once it returns.
func (d *Deliveries) endReplies() {
	d.mu.Lock()
	r := d.reply
	d.reply = nil
	d.mu.Unlock()
	if r != nil {
		d.c.srv.replies.remove(r)
		d.ch.forgetProperties()
	}
}

// has reports whether a reply consumer exists. It may ask another node.
func (r *replies) has(name, vhost string) bool {
	if r.find([]byte(name), vhost) != nil {
		return true
	}
	if r.send == nil || !isReplyName([]byte(name)) {
		return false
	}
	node := replyNode([]byte(name))
	return node != "" && node != r.node && r.ask(node, vhost, [][]byte{[]byte(name)})[0]
}

func isReplyQueue(name string) bool { return strings.HasPrefix(name, ReplyQueue) }

// withReplyTo returns a copy of the properties in which only the value of reply-to is replaced.
func withReplyTo(raw []byte, view *wire.PropertyView, value string) []byte {
	at := 2 // the flags
	for _, p := range []struct {
		flag wire.PropertyFlag
		size int
	}{
		{wire.FlagContentType, 1 + len(view.ContentType)},
		{wire.FlagContentEncoding, 1 + len(view.ContentEncoding)},
		{wire.FlagHeaders, 4 + len(view.Headers)},
		{wire.FlagDeliveryMode, 1},
		{wire.FlagPriority, 1},
		{wire.FlagCorrelationID, 1 + len(view.CorrelationID)},
	} {
		if view.Has(p.flag) {
			at += p.size
		}
	}
	out := make([]byte, 0, len(raw)+len(value))
	out = append(out, raw[:at]...)
	out = append(out, byte(len(value)))
	out = append(out, value...)
	return append(out, raw[at+1+len(view.ReplyTo):]...)
}
