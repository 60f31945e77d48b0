package frontend

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/invariant"
)

// outgoingReplies sends a publisher's direct replies to requesters on other nodes. Most are sent at
// once and are lost if the requester is gone. A mandatory reply with no other target waits until
// the node has said whether the requester exists; the channel continues meanwhile. Later replies to
// that node queue behind it, so each requester gets its replies in order.
//
// Returns stay in order too. A message is returned only when all earlier ones are decided, and an
// unroutable message published meanwhile joins the same line. A message's batch is counted down
// after its own return and before the next. Batches are confirmed in order, so the client sees
// confirms and returns as if nothing had waited.
type outgoingReplies struct {
	c   *Conn
	pub *Publisher

	mu sync.Mutex
	// by node; each entry, even an empty one, has a goroutine in attend
	lines     map[string][]waitingReply
	mandatory []*mandatoryReply // in publish order
	releasing bool              // a goroutine is in release
	answered  chan struct{}     // closed when mandatory is empty; nil while the channel does not wait
	stopped   bool              // the channel is closed: nothing more is returned
}

// remoteReply is a reply consumer on another node. For publishers it is a queue, which gets one
// message.
type remoteReply struct {
	queue.Handle // not used, see replyConsumer
	from         *outgoingReplies
	node         string // empty for an unroutable message that waits for its return
	name         []byte
	mandatory    *mandatoryReply // nil unless the message may be returned
}

// mandatoryReply is a mandatory message that may have to be returned.
type mandatoryReply struct {
	seq        uint64           // in confirm mode
	properties []byte           // as they were received
	into       *routing.Traffic // the exchange's counters; may be nil
	requesters int              // number of targets

	// outgoingReplies.mu guards the rest until all requesters are done with it.
	done    []waitingReply // one per finished requester; nil once the message needs no return
	sent    int            // requesters that it went to
	decided bool           // all requesters are finished
}

// waitingReply is a message that waits for a requester's node.
type waitingReply struct {
	to      *remoteReply
	message *queue.Publication
	charge  int // bytes added to the flow beyond the message's size
}

const (
	// waitingOverhead is about how much memory a waiting reply needs beside its content, in bytes.
	waitingOverhead = 1 << 10
	// maxAsked bounds the names in one call of Options.FindReplies.
	maxAsked = 1000
	// A connection between nodes refuses messages while it reconnects or is congested, so mandatory
	// replies are retried.
	sendAttempts = 100
	sendPause    = 10 * time.Millisecond
)

// remoteReply returns a routing target for a reply consumer on another node, which may not exist.
func (p *Publisher) remoteReply(node, name string) *routing.Queue {
	if p.outgoing == nil {
		p.outgoing = &outgoingReplies{c: p.c, pub: p, lines: make(map[string][]waitingReply)}
	}
	c := &remoteReply{from: p.outgoing, node: node, name: []byte(name)}
	return &routing.Queue{Def: &meta.Queue{VHost: p.c.VHost, Name: name}, Handle: c}
}

func isRemoteReply(q *routing.Queue) bool {
	_, ok := q.Handle.(*remoteReply)
	return ok
}

// awaitReturn arranges for the current message to be returned in order, unless one of its
// requesters exists. The message must be pushed next.
func (p *Publisher) awaitReturn() {
	r, o := &p.route, p.outgoing
	if !r.undecided { // it has no requester
		r.to = append(slices.Clip(r.to), p.remoteReply("", ""))
		r.undecided = true
		r.vhost, r.epoch = nil, 0 // this route is for this message only
	}
	m := &mandatoryReply{seq: p.seq, properties: bytes.Clone(p.props.raw), into: p.into}
	for _, q := range r.to {
		if c, ok := q.Handle.(*remoteReply); ok {
			c.mandatory = m
			m.requesters++
		}
	}
	o.mu.Lock()
	o.mandatory = append(o.mandatory, m)
	o.mu.Unlock()
}

// ReturnsPending reports whether a pushed message may still be returned. That happens while another
// node is asked about a mandatory direct reply.
func (p *Publisher) ReturnsPending() bool {
	o := p.outgoing
	if o == nil {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mandatory) > 0
}

// WaitForReturns blocks while ReturnsPending. It returns false if the connection ends first.
func (p *Publisher) WaitForReturns() bool {
	o := p.outgoing
	if o == nil {
		return true
	}
	o.mu.Lock()
	if len(o.mandatory) == 0 {
		o.mu.Unlock()
		return true
	}
	answered := make(chan struct{})
	o.answered = answered
	o.mu.Unlock()
	select {
	case <-answered:
		return true
	case <-o.c.interrupt:
		return false
	}
}

// stop suppresses further returns. Waiting replies are still sent. o may be nil.
func (o *outgoingReplies) stop() {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stopped = true
}

// Publish implements queue.Handle.
func (r *remoteReply) Publish(p *queue.Publication) {
	o := r.from
	w := waitingReply{to: r, message: p}
	o.mu.Lock()
	line, busy := o.lines[r.node]
	if !busy && r.mandatory == nil {
		o.mu.Unlock()
		w.send()
		o.finish(w)
		return
	}
	defer o.mu.Unlock()
	w.charge = waitingOverhead
	if r.mandatory != nil {
		w.charge += len(r.mandatory.properties)
	}
	o.c.flow.add(w.charge)
	records := p.Block.Records
	p.Block.Records = bytes.Clone(records) // the arena is much larger than most replies
	block.PutArena(records)
	o.lines[r.node] = append(line, w)
	if !busy {
		o.c.srv.running.Go(func() { o.attend(r.node) })
	}
}

// send hands the message to the requester's node. It returns false if that cannot be reached.
func (w *waitingReply) send() bool {
	c, b := w.to.from.c, &w.message.Block
	return c.srv.replies.send(w.to.node, c.VHost, w.to.name, b.Records, b.Tail)
}

// finish completes the messages in their batches and in the flow.
func (o *outgoingReplies) finish(list ...waitingReply) {
	for _, w := range list {
		size := w.charge + w.message.Block.Size()
		if w.message.Batch != nil {
			w.message.Batch.Done()
		}
		o.c.flow.Done(size)
	}
}

// attend sends the replies that wait for a node until none is left.
func (o *outgoingReplies) attend(node string) {
	for {
		o.mu.Lock()
		line := o.lines[node]
		if len(line) == 0 {
			delete(o.lines, node)
			o.mu.Unlock()
			return
		}
		n := min(len(line), maxAsked)
		o.lines[node] = line[n:]
		o.mu.Unlock()
		o.sendAll(node, line[:n])
		clear(line[:n])
	}
}

// sendAll asks a node for the requesters of mandatory replies, and sends it the replies whose
// requesters are there.
func (o *outgoingReplies) sendAll(node string, list []waitingReply) {
	there := o.find(node, list)
	attempts := sendAttempts
	for _, w := range list {
		m := w.to.mandatory
		if m == nil {
			w.send()
			o.finish(w)
			continue
		}
		sent := false
		if there[string(w.to.name)] {
			for sent = w.send(); !sent && attempts > 0; attempts-- {
				time.Sleep(sendPause)
				sent = w.send()
			}
		}
		o.decide(m, w, sent)
	}
}

// find asks a node which requesters of the mandatory replies in list exist.
func (o *outgoingReplies) find(node string, list []waitingReply) (there map[string]bool) {
	there = make(map[string]bool)
	var names [][]byte
	for _, w := range list {
		if _, known := there[string(w.to.name)]; w.to.mandatory != nil && !known {
			there[string(w.to.name)] = false
			names = append(names, w.to.name)
		}
	}
	if node == "" || len(names) == 0 {
		return there
	}
	for i, found := range o.c.srv.replies.ask(node, o.c.VHost, names) {
		there[string(names[i])] = found
	}
	return there
}

// decide records whether m was sent to one of its requesters.
func (o *outgoingReplies) decide(m *mandatoryReply, w waitingReply, sent bool) {
	o.mu.Lock()
	m.done = append(m.done, w)
	if sent {
		m.sent++
	}
	all := len(m.done) == m.requesters
	o.mu.Unlock()
	if !all {
		return
	}
	stats := o.c.stats
	if m.sent == 0 {
		stats.read.add(msgstat.Returned, 1)
		o.pub.stats.returned.Add(1)
		o.pub.ch.partners.countExchange(m.into, msgstat.Returned, 1)
	} else {
		stats.read.add(msgstat.Routed, uint64(m.sent))
		if m.into != nil {
			m.into.Out.Add(uint64(m.sent))
		}
		o.finish(m.done...)
		m.done = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	m.decided = true
	if !o.releasing {
		o.releasing = true
		o.release()
		o.releasing = false
	}
}

// release returns and completes the decided messages at the front. mu is held, and released in
// between.
func (o *outgoingReplies) release() {
	for len(o.mandatory) > 0 && o.mandatory[0].decided {
		if m := o.mandatory[0]; len(m.done) > 0 {
			if !o.stopped {
				o.giveBack(m)
			}
			o.mu.Unlock()
			o.finish(m.done...)
			o.mu.Lock()
		}
		o.mandatory[0] = nil
		o.mandatory = o.mandatory[1:]
	}
	if len(o.mandatory) == 0 && o.answered != nil {
		close(o.answered)
		o.answered = nil
	}
}

// giveBack returns m to the client. mu is held.
func (o *outgoingReplies) giveBack(m *mandatoryReply) {
	b := &m.done[0].message.Block
	var r block.Record
	if _, err := block.Parse(b.Records, b.Tail, &r); err != nil {
		invariant.Broken("a message is not returned", err) // the publisher has just made it
		return
	}
	r.Properties = m.properties
	o.pub.giveBack(m.seq, r)
}
