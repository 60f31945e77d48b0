package frontend

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/invariant"
)

// outgoingReplies are the direct replies of a channel to requesters on other nodes. They are sent at once, and lost if the requester is not
// there, except for mandatory ones that nothing else takes: those wait until the other node has said whether the requester is there, while the
// channel goes on. What the channel sends to that node meanwhile stays behind them, so each requester gets its replies in their order.
//
// Returns keep their order, too: a message goes back to the client when everything published before it is decided, and an unroutable one that is
// published meanwhile waits in the same line. The batch of a message is counted down after its return, and before the return of a later one. As
// batches are confirmed in order, confirms and returns come as if nothing had waited.
//
// The methods that the channel's owner calls may be called for nil: then there were no such replies.
type outgoingReplies struct {
	c   *Conn
	pub *Publisher

	mu        sync.Mutex
	lines     map[string][]waitingReply // by node. As long as an entry is there, even an empty one, a goroutine sees to it
	mandatory []*mandatoryReply         // in the order in which they were published
	releasing bool                      // a goroutine answers those at the front that are decided
	answered  chan struct{}             // closed when mandatory is empty; nil while the channel does not wait
	stopped   bool                      // the channel is closed: nothing more is returned
}

// remoteReply is a reply consumer on another node. For publishers it is a queue, which gets one message.
type remoteReply struct {
	queue.Handle // not used, see replyConsumer
	from         *outgoingReplies
	node         string // "" stands for no requester
	name         []byte
	mandatory    *mandatoryReply // nil: what is lost is not returned
}

// mandatoryReply is a mandatory message that may have to go back to the client.
type mandatoryReply struct {
	seq        uint64           // in confirm mode
	properties []byte           // as they were received
	into       *routing.Traffic // of the exchange; may be nil
	requesters int              // that the message may go to

	// outgoingReplies.mu guards the rest until all requesters are done with it.
	done    []waitingReply // the message, for each requester that is done with it; none once it is finished for all
	sent    int            // requesters that it went to
	decided bool           // it is finished, or has to go back
}

// waitingReply is a message that waits for a requester's node.
type waitingReply struct {
	to      *remoteReply
	message *queue.Publication
	charge  int // what its publisher is charged beside the size of the message
}

const (
	// waitingOverhead is about how much memory a waiting reply needs beside its content, in bytes.
	waitingOverhead = 1 << 10
	// maxAsked bounds the replies for which a node is asked at a time, and so the length of the question.
	maxAsked = 1000
	// A link that is being made anew, or has much to send, takes nothing for a moment: mandatory replies are tried again so many times, after
	// such a pause.
	sendAttempts = 100
	sendPause    = 10 * time.Millisecond
)

// remoteReply returns what stands for a reply consumer on another node, whether it is there or not.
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

// awaitReturn has the message, which must be pushed next, go back to the client in its turn, unless one of its requesters is there.
func (p *Publisher) awaitReturn() {
	r, o := &p.route, p.outgoing
	if !r.undecided { // it has none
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

// waiting reports whether something may still have to go back to the client.
func (p *Publisher) ReturnsPending() bool {
	o := p.outgoing
	if o == nil {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mandatory) > 0
}

// wait waits until everything that has to go back to the client has done so. It returns false when the connection is being ended.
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

// stop has nothing more go back to the client: the channel is closed. What waits for requesters still goes to them.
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

// finish tells the publisher that nothing more happens to the messages.
func (o *outgoingReplies) finish(list ...waitingReply) {
	for _, w := range list {
		size := w.charge + w.message.Block.Size()
		if w.message.Batch != nil {
			w.message.Batch.Done()
		}
		o.c.flow.Done(size)
	}
}

// attend sees to what waits for a node until there is nothing more.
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

// sendAll asks a node for the requesters of mandatory replies, and sends it the replies whose requesters are there.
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

// find returns the names of the requesters on a node that are there, of those that mandatory replies go to.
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

// decide notes that a requester of m is done with it, as w, and whether it was sent there.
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
		stats.returned.Add(1)
		o.pub.stats.returned.Add(1)
	} else {
		stats.routed.Add(uint64(m.sent))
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

// release answers the messages at the front that are decided. mu is held, but not all the time.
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
