package frontend

import (
	"bytes"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Publisher is the publishing side of a channel. The conn feeds it basic.publish, content header and body frames; finish checks
// and routes the message and encodes it, once, into the pending block of each target queue; flush pushes the blocks.
//
// Most publishes repeat: the same exchange, routing key and properties. So what was found out about the last arguments and the
// last properties is kept and used again when the bytes are equal and the routing state is the same.
type Publisher struct {
	c         *Conn
	ch        *Channel
	confirmer Confirmer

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

	mode     Mode
	seq      uint64 // publish sequence number of the last message in confirm mode
	confirms *confirms
	complete func(*queue.Batch) // of confirms
	singly   bool               // each message since the last flush is confirmed on its own
	held     []heldPublish      // the open transaction

	gathered  uint64 // messages since the last push
	stats     *publishStats
	following []followed // messages that are followed, since the last push
}

// routeMemo is what is known about the arguments of the last basic.publish.
type routeMemo struct {
	raw       []byte // see SameRoute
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

// SameRoute begins a message with the previous message's route if raw equals the bytes that were
// passed to Route for it. This saves parsing them. If it returns false, call Route.
func (p *Publisher) SameRoute(raw []byte) bool {
	if len(raw) == 0 || string(raw) != string(p.route.raw) {
		return false
	}
	p.c.published()
	return true
}

// Route begins a message. raw is the protocol's encoding of the other arguments, for SameRoute, or
// nil. All are copied. An exchange name or routing key of more than 255 bytes is refused with 406.
func (p *Publisher) Route(raw, exchange, key []byte, mandatory bool) error {
	if n := max(len(exchange), len(key)); n > maxRoutingKey {
		return wire.Errorf(wire.PreconditionFailed, "exchange name or routing key of %d bytes is longer than %d", n, maxRoutingKey)
	}
	p.c.published()
	r := &p.route
	r.raw = append(r.raw[:0], raw...)
	if r.exchange != string(exchange) {
		r.exchange, r.checkedIn, r.foundIn = string(exchange), 0, nil
		r.parsed.Exchange = append(r.parsed.Exchange[:0], exchange...)
	} else if raw == nil && mandatory == r.parsed.Mandatory && bytes.Equal(key, r.parsed.RoutingKey) {
		return nil
	}
	r.vhost, r.targets, r.topicIn = nil, r.targets[:0], 0
	r.parsed.RoutingKey = append(r.parsed.RoutingKey[:0], key...)
	r.parsed.Mandatory = mandatory
	return nil
}

// Mode returns how the publisher's messages are answered.
func (p *Publisher) Mode() Mode { return p.mode }

// PendingBlocks returns the number of blocks that the next Push passes to queues.
func (p *Publisher) PendingBlocks() int { return len(p.pending) }

// Finish checks, routes and takes the message whose body is complete. The checks are in the order of docs/behaviour.md 9.1; the size was
// checked before.
func (p *Publisher) Finish() error {
	defer p.release()
	if p.mode != ModeConfirm {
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

func (p *Publisher) accept() error {
	r := &p.route
	if p.vhost == nil {
		if p.vhost = p.c.Access.Routes(); p.vhost == nil {
			return wire.Errorf(wire.ConnectionForced, "vhost '%s' is deleted", p.c.VHost)
		}
	}
	if r.checkedIn != p.chunk {
		if err := p.c.Access.CheckPublish(r.exchange); err != nil {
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
			if err := p.c.Access.FindExchange(r.exchange); err != nil {
				return err
			}
			if p.vhost = p.c.Access.Routes(); p.vhost != nil {
				x = p.vhost.Exchange(r.exchange)
			}
			if x == nil {
				return wire.Errorf(wire.NotFound, "no exchange '%s' in vhost '%s'", r.exchange, p.c.VHost)
			}
		}
		if x.Internal() {
			return wire.Errorf(wire.AccessRefused, "cannot publish to internal exchange '%s' in vhost '%s'", r.exchange, p.c.VHost)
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
		if err := p.c.Access.CheckUserID(p.props.view.UserID); err != nil {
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
	if returned && p.mode == ModeConfirm && p.first < p.seq {
		// What came before is answered before the message comes back.
		p.seq--
		p.singly = true
		p.Push(false)
		p.seq++
		p.first = p.seq
		return p.accept() // by what is there now
	}
	p.unreported.received++
	p.sizes.add(p.bodySize)
	p.gathered++
	if p.mode == ModeTx {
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
	case p.mode == ModeTx && p.bytes > maxTxBytes:
		return wire.Errorf(wire.ResourceError, "transaction of more than %d bytes", maxTxBytes)
	case p.mode != ModeTx && (p.bytes >= maxPendingBytes || r.undecided), p.mode == ModeConfirm && returned:
		p.singly = returned
		p.flush(false)
		if p.c.Interrupted() {
			return ErrEnding // the rest of the read chunk may go to thousands of queues, and no client has got a confirm for it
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
func (p *Publisher) put() {
	r := &p.route
	if !r.undecided {
		p.unreported.routed += uint64(len(r.targets))
	}
	switch {
	case r.undecided, r.unheard && r.parsed.Mandatory && p.ReturnsPending():
		p.awaitReturn()
	case r.unheard && r.parsed.Mandatory:
		p.unreported.returned++
		p.giveBack(p.seq, block.Record{Exchange: r.parsed.Exchange, RoutingKey: r.parsed.RoutingKey, Properties: p.props.raw, Body: p.bodyGot})
	case len(r.targets) == 0:
		p.unreported.dropped++
	}
	if len(r.to) > 0 {
		p.take()
	}
}

// checkTopics checks the topic permissions on all routing keys of the message.
func (p *Publisher) checkTopics() error {
	r := &p.route
	if r.topicIn != p.chunk {
		if err := p.c.Access.CheckTopicWrite(r.exchange, r.parsed.RoutingKey); err != nil {
			return err
		}
		r.topicIn = p.chunk
	}
	for _, key := range p.props.keys {
		if err := p.c.Access.CheckTopicWrite(r.exchange, key); err != nil {
			return err
		}
	}
	return nil
}

// giveBack returns an unroutable mandatory message to the client. Any goroutine may call it.
func (p *Publisher) giveBack(seq uint64, r block.Record) {
	p.c.Out.Lock()
	p.confirmer.Return(seq, r)
	p.c.Out.UnlockAndWrite()
}

// flush is give, and then waits while the connection has too much in flight, or while its client does not read what it is owed.
func (p *Publisher) flush(inline bool) {
	p.Push(inline)
	if p.mode == ModeTx {
		return
	}
	if p.c.flow.full() {
		p.suspend() // the peer's heartbeats wait in the socket
		p.c.flow.wait(p.c.interrupt)
		p.c.Resume()
	}
	if p.c.Out.Crowded() {
		p.suspend()
		p.c.Out.WaitForRoom(p.c.interrupt)
		p.c.Resume()
	}
}

// suspend has the connection held up by this channel. If it is its reader that is about to wait, the other channels must not have
// anything left: queues may wait for it, see routingEpoch.
func (p *Publisher) suspend() {
	p.ch.owner.Waiting()
	p.c.Suspend()
}

// Push ends a read chunk: it pushes the pending blocks to their queues, unless they belong to a transaction. With inline the caller has
// time to run a queue.
func (p *Publisher) Push(inline bool) {
	p.vhost, p.now = nil, 0
	p.chunk++
	p.report()
	p.stats.show(p)
	if p.mode == ModeTx {
		return
	}
	p.push(nil, inline)
}

// littleInput is how many bytes of messages a reader takes through a queue himself. Waking up another goroutine for them costs more.
const littleInput = 8 << 10

// push gives the pending blocks to their queues. tx is the batch to count for a transaction.
func (p *Publisher) push(tx *queue.Batch, inline bool) {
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
	if p.mode == ModePlain && len(p.pending) > 0 && !p.c.gave.Load() {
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
func (p *Publisher) empty() {
	if len(p.pending) > keptTargets {
		p.pending, p.byQueue = nil, nil
	}
	p.pending = p.pending[:0]
	clear(p.byQueue)
	p.bytes, p.first, p.sealed = 0, 0, 0
	p.gathered = 0
	p.epoch++
}

// SelectConfirm starts confirm mode.
func (p *Publisher) SelectConfirm() {
	if p.mode == ModePlain {
		p.flush(false)
		p.mode = ModeConfirm
		p.confirms = &confirms{out: p.c.Out, to: p.confirmer, stats: p.c.stats}
		p.complete = p.confirms.complete
	}
}

// drop forgets what is pending.
func (p *Publisher) drop() {
	p.held = nil
	p.following = nil
	for i := range p.pending {
		block.PutArena(p.pending[i].block.Records)
		p.pending[i] = pendingBlock{}
	}
	p.empty()
}

// Close drops an incomplete message and an uncommitted transaction, and stops the confirms: the channel is closing.
func (p *Publisher) Close() {
	p.report()
	if p.active {
		p.c.stats.publishers.Add(-1)
	}
	p.drop()
	p.buffer = nil // the reader may still fill it
	p.release()
	p.own = nil
	p.StopConfirms()
	p.outgoing.stop()
	p.ch.remove(p)
}

// StopConfirms drops all confirms that are not sent yet, and all later ones.
func (p *Publisher) StopConfirms() {
	if p.confirms != nil {
		p.confirms.stop()
	}
}

// Mode is what confirm.select or tx.select made of a channel.
type Mode uint8

const (
	ModePlain Mode = iota
	ModeConfirm
	ModeTx
)
