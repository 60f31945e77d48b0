package frontend

import (
	"bytes"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
)

// publisher is the publishing side of a channel. The conn feeds it basic.publish, content header and body frames; finish checks
// and routes the message and encodes it, once, into the pending block of each target queue; flush pushes the blocks.
//
// Most publishes repeat: the same exchange, routing key and properties. So what was found out about the last arguments and the
// last properties is kept and used again when the bytes are equal and the routing state is the same.
type publisher struct {
	c  *conn
	ch *channel

	// The message being received.
	bodySize uint64
	bodyGot  []byte        // the body so far: points into the read buffer if it came in one frame, else into own
	own      []byte        // body that arrives in parts; one byte of its capacity is not needed for it
	buffer   *block.Buffer // of the message's large body
	claimed  int64         // of own, what is counted in Server.claims
	admitted *admittedBody // nil: the body is not large
	route    routeMemo
	props    propsMemo

	// Since the last flush.
	pending   []pendingBlock
	byQueue   map[*routing.Queue]int // positions in pending, when there are many
	sealed    int                    // so many blocks of pending get nothing more, see part
	sequencer *routing.Queue         // by way of which the last message goes, nil for none
	bytes     int
	first     uint64 // first publish sequence number of the batch; 0 when there is none
	epoch     uint64 // counts pushes

	// Since the last call of flush, which is after each read chunk. What came in one read was sent after whatever its sender knew to
	// be done, so one look at the routing state and the clock does for all of it.
	vhost *routing.VHost // nil: not looked up
	now   int64          // Unix milliseconds; 0: not looked up
	chunk uint64         // counts calls of flush

	unreported publishCounts    // of what the server counts
	attributed publishCounts    // of it, what the exchanges know already
	into       *routing.Traffic // of the exchange of the last message; the rest is for that
	sizes      sizeRun
	active     bool // counted among the publishers

	outgoing *outgoingReplies // nil: there were none

	mode     txMode
	seq      uint64 // publish sequence number of the last message in confirm mode
	confirms *confirms
	complete func(*queue.Batch) // of confirms
	singly   bool               // each message since the last flush is confirmed on its own
	held     []heldPublish      // the open transaction

	gathered  uint64 // messages since the last push
	figures   *publishStats
	following []followed // messages that are followed, since the last push
}

// routeMemo is what is known about the arguments of the last basic.publish.
type routeMemo struct {
	args      []byte // copy
	parsed    wire.PublishArgs
	vhost     *routing.VHost // routing state that the rest was found in; nil: not resolved
	basis     exchange.Basis // of the route; ByChance only if it is not resolved
	targets   []*routing.Queue
	to        []*routing.Queue  // where the message is put: the targets, or the sequencer of the exchange, which routes it on
	sequencer *routing.Queue    // nil: none
	through   [1]*routing.Queue // memory for to
	unheard   bool              // the targets are nothing but histories of exchanges
	undecided bool              // the message is mandatory, and the targets are nothing but reply consumers on other nodes
	slots     []int             // positions in pending, for to
	epoch     uint64            // of slots: they hold as long as it is the publisher's
	exchange  string
	found     *routing.Exchange // what has that name, in foundIn
	foundIn   *routing.VHost
	checkedIn uint64 // chunk in which the write permission on exchange was checked
	topicIn   uint64 // chunk in which the topic permission on the routing key was checked
}

const (
	// maxPendingBytes is how much a channel gathers before it pushes within a read chunk.
	maxPendingBytes = 1 << 20
	// maxTxBytes bounds the messages of one transaction.
	maxTxBytes = 256 << 20
	// keptTargets bounds the targets of a chunk for which the bookkeeping is kept.
	keptTargets = 1024
	// manyTargets is the number of pending blocks from which they are found by map.
	manyTargets = 8
)

func newPublisher(c *conn, ch *channel) *publisher {
	return &publisher{c: c, ch: ch, epoch: 1, chunk: 1, figures: new(publishStats)}
}

// begin takes the arguments of basic.publish, without the ids.
func (p *publisher) begin(args []byte) error {
	p.c.published()
	r := &p.route
	if r.args != nil && bytes.Equal(args, r.args) {
		return nil
	}
	r.vhost, r.targets, r.topicIn = nil, r.targets[:0], 0
	r.args = append(r.args[:0], args...)
	parsed, err := wire.ParsePublish(r.args)
	if err != nil {
		r.args = nil
		return err
	}
	r.parsed = parsed
	if r.exchange != string(parsed.Exchange) {
		r.exchange, r.checkedIn, r.foundIn = string(parsed.Exchange), 0, nil
	}
	if parsed.Immediate {
		r.args = nil
		return wire.Errorf(wire.NotImplemented, "immediate=true")
	}
	return nil
}

// finish checks, routes and takes the message whose body is complete. The checks are in the order of docs/behaviour.md 9.1; the size was
// checked before.
func (p *publisher) finish() error {
	defer p.release()
	if p.mode != modeConfirm {
		return p.accept()
	}
	p.seq++
	if p.first == 0 {
		p.first = p.seq
	}
	err := p.accept()
	if err != nil { // it is answered by the error alone
		if p.first == p.seq {
			p.first = 0
		}
		p.seq--
	}
	return err
}

func (p *publisher) accept() error {
	r := &p.route
	if p.vhost == nil {
		if p.vhost = p.c.access.Routes(); p.vhost == nil {
			return wire.Errorf(wire.ConnectionForced, "vhost '%s' is deleted", p.c.vhost)
		}
	}
	if r.checkedIn != p.chunk {
		if err := p.c.access.CheckPublish(r.exchange); err != nil {
			return err
		}
		r.checkedIn = p.chunk
	}
	known := r.vhost == p.vhost && (r.basis == exchange.ByKeys || p.props.unchanged) && len(p.props.keys) == 0
	var x *routing.Exchange
	if !known {
		if r.foundIn != p.vhost {
			r.found, r.foundIn = p.vhost.Exchange(r.exchange), p.vhost
		}
		if x = r.found; x == nil {
			// Another node may have declared it a moment ago.
			if err := p.c.access.FindExchange(r.exchange); err != nil {
				return err
			}
			if p.vhost = p.c.access.Routes(); p.vhost != nil {
				x = p.vhost.Exchange(r.exchange)
			}
			if x == nil {
				return wire.Errorf(wire.NotFound, "no exchange '%s' in vhost '%s'", r.exchange, p.c.vhost)
			}
		}
		if x.Internal() {
			return wire.Errorf(wire.AccessRefused, "cannot publish to internal exchange '%s' in vhost '%s'", r.exchange, p.c.vhost)
		}
		p.countFor(x)
	}
	if p.props.failure != nil {
		return p.props.failure
	}
	if err := p.checkTopics(); err != nil {
		return err
	}
	if p.props.view.Has(wire.FlagUserID) {
		if err := p.c.access.CheckUserID(p.props.view.UserID); err != nil {
			return err
		}
	}
	if !known {
		view := &p.props.view
		r.targets, r.basis = p.vhost.RouteMessage(r.targets[:0], x, &exchange.Message{
			Key:           r.parsed.RoutingKey,
			Extra:         p.props.keys,
			Headers:       view.Headers,
			CorrelationID: view.CorrelationID,
			MessageID:     view.MessageID,
			Timestamp:     view.Timestamp,
		})
		reply := false
		if r.exchange == "" {
			reply = p.replyTargets()
		}
		r.vhost = p.vhost
		r.lead(x.Sequencer())
		if len(p.props.keys) > 0 || r.basis == exchange.ByChance || reply {
			r.vhost = nil // this route is for this message only
		}
	}
	returned := r.unheard && r.parsed.Mandatory || r.undecided // or it may be
	if returned && p.mode == modeConfirm && p.first < p.seq {
		// What came before is answered before the message comes back.
		p.seq--
		p.singly = true
		p.give(false)
		p.seq++
		p.first = p.seq
		return p.accept() // by what is there now
	}
	p.unreported.received++
	p.sizes.add(p.bodySize)
	p.gathered++
	if p.mode == modeTx {
		p.hold()
	} else {
		p.put()
	}
	if p.vhost.Def.Tracing {
		p.trace()
	}
	if list := p.c.srv.tracers.Load(); list != nil {
		p.follow(*list)
	}
	switch {
	case p.mode == modeTx && p.bytes > maxTxBytes:
		return wire.Errorf(wire.ResourceError, "transaction of more than %d bytes", maxTxBytes)
	case p.mode != modeTx && (p.bytes >= maxPendingBytes || r.undecided), p.mode == modeConfirm && returned:
		p.singly = returned
		p.flush(false)
		if p.c.interrupted() {
			return errEnding // the rest of the read chunk may go to thousands of queues, and no client has got a confirm for it
		}
	}
	return nil
}

// lead has the message go to the targets, by way of the sequencer of its exchange if there is one.
func (r *routeMemo) lead(sequencer *routing.Queue) {
	r.epoch = 0
	r.unheard = !slices.ContainsFunc(r.targets, func(q *routing.Queue) bool { return !q.History() })
	r.undecided = r.parsed.Mandatory && !r.unheard && !slices.ContainsFunc(r.targets, func(q *routing.Queue) bool { return !isRemoteReply(q) })
	if r.to, r.sequencer = r.targets, sequencer; sequencer != nil && len(r.targets) > 0 {
		r.through[0] = sequencer
		r.to = r.through[:]
	}
}

// put gives the message to its targets, or back to the client if that wants it and there are none.
func (p *publisher) put() {
	r := &p.route
	if !r.undecided {
		p.unreported.routed += uint64(len(r.targets))
	}
	switch {
	case r.undecided, r.unheard && r.parsed.Mandatory && p.outgoing.waiting():
		p.awaitReturn()
	case r.unheard && r.parsed.Mandatory:
		p.unreported.returned++
		p.giveBack()
	case len(r.targets) == 0:
		p.unreported.dropped++
	}
	if len(r.to) > 0 {
		p.take()
	}
}

// checkTopics checks the topic permissions on all routing keys of the message.
func (p *publisher) checkTopics() error {
	r := &p.route
	if r.topicIn != p.chunk {
		if err := p.c.access.CheckTopicWrite(r.exchange, r.parsed.RoutingKey); err != nil {
			return err
		}
		r.topicIn = p.chunk
	}
	for _, key := range p.props.keys {
		if err := p.c.access.CheckTopicWrite(r.exchange, key); err != nil {
			return err
		}
	}
	return nil
}

// take encodes the message into the pending block of each target.
func (p *publisher) take() {
	r := &p.route
	if p.now == 0 {
		p.now = clock.Now()
	}
	rec := block.Record{
		Arrived:    p.now,
		Exchange:   r.parsed.Exchange,
		RoutingKey: r.parsed.RoutingKey,
		HiddenKeys: p.props.hidden,
		Properties: p.props.out,
		Body:       p.bodyGot,
	}
	if p.props.persist {
		rec.Flags = block.Persistent
	}
	if p.props.deadline >= 0 {
		rec.Deadline = rec.Arrived + p.props.deadline
	}
	rec.Priority = p.props.view.Priority
	if r.sequencer != p.sequencer {
		p.part(r.sequencer)
	}
	if r.sequencer != nil {
		rec.Properties = p.props.full
	}
	size := rec.Len()
	if len(rec.Body) >= block.LargeBody {
		if len(p.own) == len(rec.Body) && &p.own[0] == &rec.Body[0] {
			p.own = nil // it belongs to the queues now
		} else {
			p.buffer = block.NewBuffer(len(rec.Body))
			rec.Body = append(p.buffer.Bytes(), rec.Body...)
		}
	}
	if r.epoch != p.epoch {
		r.slots = r.slots[:0]
		for _, q := range r.to {
			r.slots = append(r.slots, p.slot(q))
		}
		r.epoch = p.epoch
	}
	large := len(rec.Body) >= block.LargeBody
	for i, q := range r.to {
		if q.Delays() {
			p.takeDelayed(q, rec)
			continue
		}
		at := r.slots[i]
		b := &p.pending[at]
		if b.block.Count > 0 && (large || b.block.Tail != nil || len(b.block.Records)+size > block.TargetLen) {
			at = p.open(q)
			r.slots[i] = at
			b = &p.pending[at]
		}
		n := size
		if large {
			n -= len(rec.Body)
			p.buffer.Hold()
			b.buffer = p.buffer
		}
		b.block.Records = block.Grow(b.block.Records, n)
		if p.mode == modeConfirm {
			b.note(p.seq)
		}
		deadline := rec.Deadline
		if q.History() {
			rec.Deadline = 0 // it counts from the arrival in a queue
		}
		b.block.Append(&rec)
		rec.Deadline = deadline
		p.bytes += size
	}
}

// takeDelayed encodes the message for the store of an x-delayed-message exchange, where it expires when it is due. All its
// properties are kept for then, those that only count in routing too.
func (p *publisher) takeDelayed(q *routing.Queue, rec block.Record) {
	rec.Deadline = rec.Arrived + exchange.Delay(p.props.view.Headers)
	rec.Properties = p.props.full
	at := p.slot(q)
	size, large := rec.Len(), len(rec.Body) >= block.LargeBody
	if b := &p.pending[at].block; b.Count > 0 && (large || b.Tail != nil || len(b.Records)+size > block.TargetLen) {
		at = p.open(q)
	}
	b := &p.pending[at]
	if p.mode == modeConfirm {
		b.note(p.seq)
	}
	if large {
		p.buffer.Hold() // for good: the store shares bodies with the queues that they go to, and nobody counts them there
	}
	b.block.Append(&rec)
	p.bytes += size
}

// part keeps what is published from now on behind what is pending: it may come to the same queues by another way, past or through sequencer.
func (p *publisher) part(sequencer *routing.Queue) {
	p.sequencer = sequencer
	p.sealed = len(p.pending)
	clear(p.byQueue)
	p.epoch++
}

// slot returns the position of the block that is being filled for q.
func (p *publisher) slot(q *routing.Queue) int {
	if len(p.pending) < manyTargets {
		for i := len(p.pending) - 1; i >= p.sealed; i-- {
			if p.pending[i].queue == q {
				return i
			}
		}
		return p.open(q)
	}
	if len(p.byQueue) == 0 {
		if p.byQueue == nil {
			p.byQueue = make(map[*routing.Queue]int)
		}
		for i := p.sealed; i < len(p.pending); i++ {
			p.byQueue[p.pending[i].queue] = i
		}
	}
	if i, ok := p.byQueue[q]; ok {
		return i
	}
	return p.open(q)
}

// open starts a new block for q.
func (p *publisher) open(q *routing.Queue) int {
	i := len(p.pending)
	p.pending = append(p.pending, pendingBlock{queue: q})
	if len(p.byQueue) > 0 {
		p.byQueue[q] = i
	}
	return i
}

// giveBack answers a mandatory message that no queue takes with basic.return.
func (p *publisher) giveBack() {
	p.c.out.sendOwed(func(b []byte) []byte {
		return p.c.appendReturn(b, p.ch.id, p.route.parsed.Exchange, p.route.parsed.RoutingKey, p.props.raw, p.bodyGot)
	})
}

// appendReturn appends the frames that give a message back that no queue takes.
func (c *conn) appendReturn(b []byte, channel uint16, exchange, key, properties, body []byte) []byte {
	b = wire.AppendReturn(b, channel, wire.NoRoute, "NO_ROUTE", exchange, key)
	b = wire.AppendContentHeader(b, channel, basicClass, uint64(len(body)), properties)
	return wire.AppendBody(b, channel, body, c.frameMax)
}

// publishCounts is what was published since the last report, so that counting costs no atomic operation per message.
type publishCounts struct{ received, routed, dropped, returned uint64 }

// countFor has what comes now counted for an exchange.
func (p *publisher) countFor(x *routing.Exchange) {
	if t := x.Traffic(); t != p.into {
		p.attribute()
		p.into = t
	}
}

// attribute gives an exchange what was counted for it.
func (p *publisher) attribute() {
	if in := p.unreported.received - p.attributed.received; in > 0 && p.into != nil {
		p.into.In.Add(in)
	}
	if out := p.unreported.routed - p.attributed.routed; out > 0 && p.into != nil {
		p.into.Out.Add(out)
	}
	if n := p.unreported.returned - p.attributed.returned; n > 0 && p.into != nil {
		p.into.Returned.Add(n)
	}
	if n := p.unreported.dropped - p.attributed.dropped; n > 0 && p.into != nil {
		p.into.Dropped.Add(n)
	}
	p.attributed = p.unreported
}

// report adds the counts to the server's.
func (p *publisher) report() {
	t := &p.unreported
	if *t == (publishCounts{}) {
		return
	}
	p.attribute()
	p.attributed = publishCounts{}
	s := &p.c.srv.stats
	if !p.active {
		p.active = true
		s.publishers.Add(1)
	}
	s.received.Add(t.received)
	p.sizes.report(&s.sizes)
	if p.mode == modeConfirm {
		s.receivedConfirm.Add(t.received)
	}
	if t.routed > 0 {
		s.routed.Add(t.routed)
	}
	if t.dropped > 0 {
		s.dropped.Add(t.dropped)
	}
	if t.returned > 0 {
		s.returned.Add(t.returned)
	}
	p.figures.add(t)
	*t = publishCounts{}
}

// flush is give, and then waits while the connection has too much in flight, or while its client does not read what it is owed.
func (p *publisher) flush(inline bool) {
	p.give(inline)
	if p.mode == modeTx {
		return
	}
	if p.c.flow.full() {
		p.suspend() // the peer's heartbeats wait in the socket
		p.c.flow.wait(p.c.interrupt)
		p.c.resume()
	}
	if p.c.out.crowded() {
		p.suspend()
		p.c.waitForRoom()
		p.c.resume()
	}
}

// suspend has the connection held up by this channel. If it is its reader that is about to wait, the other channels must not have
// anything left: queues may wait for it, see routingEpoch.
func (p *publisher) suspend() {
	if !p.ch.busy.Load() {
		p.c.giveAll()
	}
	p.c.suspend()
}

// give ends a read chunk: it pushes the pending blocks to their queues, unless they belong to a transaction. With inline the caller has
// time to run a queue.
func (p *publisher) give(inline bool) {
	p.vhost, p.now = nil, 0
	p.chunk++
	p.report()
	p.figures.show(p)
	if p.mode == modeTx {
		return
	}
	p.push(nil, inline)
}

// littleInput is how many bytes of messages a reader takes through a queue himself. Waking up another goroutine for them costs more.
const littleInput = 8 << 10

// push gives the pending blocks to their queues. tx is the batch to count for a transaction.
func (p *publisher) push(tx *queue.Batch, inline bool) {
	inline = inline && len(p.pending) == 1 && p.pending[0].block.Size() <= littleInput
	batch := tx
	if p.first != 0 {
		batch = &queue.Batch{First: p.first, Last: p.seq, Complete: p.complete}
		p.confirms.add(batch, p.singly || len(p.pending) == 0)
		p.singly = false
	}
	if len(p.following) > 0 {
		batch = p.followTo(batch, p.first == 0)
	}
	if batch != nil {
		batch.Add() // until everything is pushed
	}
	if p.mode == modePlain && len(p.pending) > 0 && !p.c.gave.Load() {
		p.c.gave.Store(true)
	}
	for i := range p.pending {
		b := &p.pending[i]
		pub := &queue.Publication{Block: b.block, Buffer: b.buffer, Batch: batch, Flow: &p.c.flow, Inline: inline}
		if batch != nil {
			if p.first != 0 && b.seqs == nil && (b.first != batch.First || b.block.Count != int(batch.Last-batch.First+1)) {
				b.list(b.block.Count)
			}
			pub.Seqs = b.seqs
			batch.Add()
		}
		p.c.flow.add(pub.Block.Size())
		b.queue.Handle.Publish(pub)
		*b = pendingBlock{}
	}
	p.empty()
	if batch != nil {
		batch.Done()
	}
}

// empty makes pending ready for the next messages; what was in it belongs to the queue now.
func (p *publisher) empty() {
	if len(p.pending) > keptTargets {
		p.pending, p.byQueue = nil, nil
	}
	p.pending = p.pending[:0]
	clear(p.byQueue)
	p.bytes, p.first, p.sealed = 0, 0, 0
	p.gathered = 0
	p.epoch++
}

// selectConfirm starts confirm mode.
func (p *publisher) selectConfirm() {
	if p.mode == modePlain {
		p.flush(false)
		p.mode = modeConfirm
		p.confirms = &confirms{out: p.c.out, channel: p.ch.id, stats: &p.c.srv.stats}
		p.complete = p.confirms.complete
	}
}

// drop forgets what is pending.
func (p *publisher) drop() {
	p.held = nil
	p.following = nil
	for i := range p.pending {
		block.PutArena(p.pending[i].block.Records)
		p.pending[i] = pendingBlock{}
	}
	p.empty()
}

// abort drops an incomplete message and an uncommitted transaction, and stops the confirms: the channel is closing.
func (p *publisher) abort() {
	p.report()
	if p.active {
		p.c.srv.stats.publishers.Add(-1)
	}
	p.drop()
	p.buffer = nil // the reader may still fill it
	p.release()
	p.own = nil
	if p.confirms != nil {
		p.confirms.stop()
	}
	p.outgoing.stop()
}
