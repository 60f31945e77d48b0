package frontend

import (
	"bytes"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/budget"
)

// Publisher checks, routes and batches published messages. For each message, a protocol calls
// Route, then Properties, Body for each part, and Finish. Finish copies the message
// into a pending block for each target queue, and Channel.Flush pushes the blocks.
//
// Most messages repeat the exchange, routing key and properties of the one before. The publisher
// caches the route and the parsed properties, and reuses them while the bytes and the routing state
// are unchanged.
type Publisher struct {
	c         *Conn
	ch        *Channel
	confirmer Confirmer
	explainer Explainer       // confirmer, if it is one
	source    *routing.Source // a separate allocation, because queues may retain it
	stamper   *stamper        // nil without stamps

	// The message being received.
	envelope []byte // not copied
	bodySize uint64
	bodyGot  []byte        // the body so far: points into the read buffer if it came in one frame, else into own
	own      []byte        // assembles a body that arrives in parts; has one spare byte
	buffer   *block.Buffer // backs a large body
	reserved int64         // bytes of the budget, for own
	route    routeMemo
	props    propsMemo
	origin   *wire.PublishArgs // what consumers see in place of route; see Message.Queue

	// See publish_scratch.go.
	receiving   bool // from Properties to release
	gaveBuffers bool
	unfinished  unfinished

	// Since the last flush.
	pending   []pendingBlock
	byQueue   map[*routing.Queue]int // positions in pending, when there are many
	sealed    int                    // pending[:sealed] accept no more records; see part
	sequencer *routing.Queue         // routeMemo.sequencer of the last message
	bytes     int
	onward    int    // see countOnward
	first     uint64 // first publish sequence number of the batch; 0 when there is none
	epoch     uint64 // incremented whenever positions in pending become invalid

	// Cached until the next Push. A client sent all of one read chunk before the server handled any
	// of it, so one lookup of the routing state and the clock serves the whole chunk.
	vhost *routing.VHost // nil: not looked up
	now   int64          // Unix milliseconds; 0: not looked up
	// outage is looked up with vhost. For delayed, see changesPace.
	outage, delayed bool
	chunk           uint64 // counts calls of Push

	unreported publishCounts    // not yet added to the server's stats
	attributed publishCounts    // the part of unreported that was added to exchanges
	into       *routing.Traffic // counters of the last message's exchange
	runs       []exchangeRun    // the exchanges of the batch, in confirm mode
	strays     *strays          // nil until a message is unroutable
	failed     *FailedPublishes // nil until Failed needs it
	sizes      sizeRun
	active     bool // counted in Stats.Publishers

	asking     bool             // within acceptAfterAsking
	extends    bool             // see AcceptExtensions
	mayEnvelop bool             // Conn.EnableEnvelopes has succeeded
	resent     bool             // see Message.Resent
	outgoing   *outgoingReplies // nil until the first reply to another node

	divert func(block.Record, []*routing.Queue) // see Divert

	mode                Mode
	seq                 uint64 // publish sequence number of the last message in confirm mode
	confirms            *confirms
	complete            func(*queue.Batch) // called when a batch completes
	singly              bool               // each message since the last flush is confirmed on its own
	held                []heldPublish      // the open transaction
	acks                []heldAck          // its settlements, see Deliveries.SettleRange
	txReserved, txSpare int64              // its bytes of the budget, and those of them that are unused

	gathered  uint64 // messages since the last push
	stats     *publishStats
	following []followed // traced messages since the last push

	// For quotas and queues that block publishers, see hold.go. All but slice are since the last push.
	slice     quota.Slice
	bodies    uint64                  // bytes
	forwarded map[*routing.Queue]bool // see noteForwarded
	blockable bool                    // a target blocks publishers
	crowded   bool                    // each message must look for a backlog, not only the first
}

// routeMemo caches the route of the last message.
type routeMemo struct {
	args      []byte // a copy of the argument of RouteEncoded
	parsed    wire.PublishArgs
	vhost     *routing.VHost // the routing state that the route is valid for; nil if unresolved
	basis     exchange.Basis // what the route depends on
	targets   []*routing.Queue
	to        []*routing.Queue  // where the message is pushed: targets, or the sequencer
	sequencer *routing.Queue    // the exchange's internal queue that forwards its messages, or nil
	through   [1]*routing.Queue // backs to
	unheard   bool              // no target is a real queue; there are at most exchange histories
	undecided bool              // mandatory, and all targets are reply consumers on other nodes
	extension bool              // the message extends a lease, and has no targets
	slots     []int             // positions in pending, for to
	epoch     uint64            // slots is valid while this equals Publisher.epoch
	exchange  string
	found     *routing.Exchange // the exchange, as looked up in foundIn
	foundIn   *routing.VHost
	checkedIn uint64 // chunk in which the write permission on exchange was checked
	topicIn   uint64 // chunk in which the topic permission on the routing key was checked

	anyTopic   bool   // see Publisher.anyTopic
	anyTopicIn uint64 // chunk in which anyTopic was set
}

const (
	// maxPendingBytes is how much a channel gathers before it pushes within a read chunk.
	maxPendingBytes = 1 << 20
	// maxTxBytes bounds the messages of one transaction.
	maxTxBytes = 256 << 20
	// keptTargets is the largest pending list that is reused.
	keptTargets = 1024
	// manyTargets is the number of pending blocks from which they are found by map.
	manyTargets = 8
)

// Route begins a message. It copies its arguments. An exchange name or routing key of more than 255
// bytes, which a record cannot hold, is refused with 406.
func (p *Publisher) Route(exchange, key []byte, mandatory bool) error {
	if n := max(len(exchange), len(key)); n > maxRoutingKey {
		return wire.Errorf(wire.PreconditionFailed, "exchange name or routing key of %d bytes is longer than %d", n, maxRoutingKey)
	}
	b := make([]byte, 2, 5+2*maxRoutingKey) // on the stack; two reserved bytes come first
	b = append(append(b, byte(len(exchange))), exchange...)
	b = append(append(b, byte(len(key))), key...)
	var flags byte
	if mandatory {
		flags = 1
	}
	return p.RouteEncoded(append(b, flags))
}

// RouteEncoded is Route for arguments that are encoded as in basic.publish. That encoding is the
// key of the cached route, so a repeated route costs one comparison and no parsing.
func (p *Publisher) RouteEncoded(args []byte) error {
	r := &p.route
	if r.args != nil && bytes.Equal(args, r.args) {
		if !r.extension {
			p.c.published()
		}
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
		r.exchange, r.checkedIn, r.anyTopicIn, r.foundIn = string(parsed.Exchange), 0, 0, nil
	}
	if r.extension = p.extends && r.exchange == cluster.LeaseExchange; !r.extension {
		p.c.published()
	}
	if parsed.Immediate {
		r.args = nil
		return wire.Errorf(wire.NotImplemented, "immediate=true")
	}
	return nil
}

// Mode returns how the publisher's messages are answered.
func (p *Publisher) Mode() Mode { return p.mode }

// PendingBlocks returns the number of blocks that the next Push passes to queues.
func (p *Publisher) PendingBlocks() int { return len(p.pending) }

// Finish checks and routes the complete message, in the order of docs/behaviour.md 9.1. In confirm
// mode the message gets the next sequence number, unless there is an error. Finish may block like
// Channel.Flush. ErrEnding means that this message was accepted and must be the last.
func (p *Publisher) Finish() error {
	defer p.release()
	if p.mode == ModeTx {
		if err := p.reserveHeld(); err != nil {
			return err
		}
	}
	// Before the message has a sequence number: a wait pushes, which confirms all that have one.
	if p.vhost == nil && !p.route.extension {
		if err := p.awaitRoutes(); err != nil {
			return err
		}
	}
	if p.mode != ModeConfirm {
		if err := p.accept(); err != nil {
			return p.fail(err)
		}
		return nil
	}
	p.seq++
	if p.first == 0 {
		p.first = p.seq
	}
	err := p.accept()
	if err != nil { // a failed message gets no confirm
		if p.first == p.seq {
			p.first = 0
		}
		p.seq--
	}
	return err
}

func (p *Publisher) accept() error {
	r := &p.route
	if r.extension {
		return p.acceptExtension()
	}
	if p.vhost == nil {
		if p.vhost = p.c.Access.Routes(); p.vhost == nil {
			return wire.Errorf(wire.ConnectionForced, "vhost '%s' is deleted", p.c.VHost)
		}
		p.LoadQuotas()
		p.outage = p.confirms.inOutage()
	}
	if p.c.asks && !p.asking && p.mustAsk() {
		return p.acceptAfterAsking()
	}
	if r.checkedIn != p.chunk {
		if err := p.c.Access.CheckPublish(r.exchange); err != nil {
			return err
		}
		r.checkedIn = p.chunk
	}
	known := r.vhost == p.vhost && len(p.props.keys) == 0
	var x *routing.Exchange
	if !known {
		if r.foundIn != p.vhost {
			r.found, r.foundIn = p.vhost.Exchange(r.exchange), p.vhost
		}
		if x = r.found; x == nil {
			// Another node may have declared it a moment ago.
			if err := p.c.Cluster.FindExchange(r.exchange); err != nil {
				return err
			}
			if p.vhost = p.c.Access.Routes(); p.vhost != nil {
				x = p.vhost.Exchange(r.exchange)
			}
			if x == nil {
				return wire.Errorf(wire.NotFound, "no exchange '%s' in vhost '%s'", r.exchange, p.c.VHost).
					Because(cluster.Missing{Name: r.exchange, Exchange: true})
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
			Envelope:      p.envelope,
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
	// undecided ones may be returned later
	returned := r.unheard && r.parsed.Mandatory || r.undecided
	if (p.outage && p.changesPace() || returned) && p.mode == ModeConfirm && p.first < p.seq {
		// Push the earlier messages first, so that their confirms can precede the return.
		p.seq--
		p.singly = true
		p.Push(false)
		p.seq++
		p.first = p.seq
		return p.accept() // route again: Push dropped the routing state
	}
	p.unreported.received++
	p.sizes.add(p.bodySize)
	p.gathered++
	p.bodies += p.bodySize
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
	case p.mode != ModeTx && (p.bytes >= maxPendingBytes || r.undecided || p.SliceFull() || p.mustDrain()), p.mode == ModeConfirm && returned:
		p.singly = returned
		p.flush(false)
		if p.c.Interrupted() {
			// skip the rest of the chunk: it is unconfirmed and may go to thousands of queues
			return ErrEnding
		}
	}
	return nil
}

// mustDrain reports whether the message must keep its reservation until its queues have taken it.
func (p *Publisher) mustDrain() bool {
	return p.bodySize >= block.LargeBody && p.bodySize > uint64(p.c.Ration())
}

// lead derives the rest of the route from targets and the exchange's sequencer, which may be nil.
func (r *routeMemo) lead(sequencer *routing.Queue) {
	r.epoch = 0
	r.unheard = !slices.ContainsFunc(r.targets, func(q *routing.Queue) bool { return !q.History() })
	r.undecided = r.parsed.Mandatory && !r.unheard && !slices.ContainsFunc(r.targets, func(q *routing.Queue) bool { return !isRemoteReply(q) })
	if r.to, r.sequencer = r.targets, sequencer; sequencer != nil && len(r.targets) > 0 {
		r.through[0] = sequencer
		r.to = r.through[:]
	}
}

// put adds the message to its targets' blocks, or returns it if it is mandatory and unroutable.
func (p *Publisher) put() {
	r := &p.route
	if p.c.opts.History.On() {
		p.record()
	}
	if !r.undecided {
		p.unreported.routed += uint64(len(r.targets))
	}
	switch {
	case r.undecided, r.unheard && r.parsed.Mandatory && p.ReturnsPending():
		p.awaitReturn()
	case r.unheard && r.parsed.Mandatory:
		p.unreported.returned++
		p.noteStray(true)
		p.giveBack(p.seq, block.Record{Exchange: r.parsed.Exchange, RoutingKey: r.parsed.RoutingKey,
			Envelope: p.envelope, Properties: p.props.raw, Body: p.bodyGot})
	case len(r.targets) == 0:
		p.unreported.dropped++
		p.noteStray(false)
	}
	if len(r.to) > 0 {
		p.take()
	}
}

func (r *routeMemo) mayBeTopic() bool { return r.found == nil || r.found.Def.Type == exchange.Topic }

// checkTopics checks the topic permissions on all routing keys of the message.
func (p *Publisher) checkTopics() error {
	r := &p.route
	if r.topicIn != p.chunk {
		if r.mayBeTopic() && !(p.c.external && p.anyTopic()) {
			if err := p.c.Access.CheckTopicWrite(r.exchange, r.parsed.RoutingKey); err != nil {
				return err
			}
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

// SelectConfirm switches from ModePlain to ModeConfirm. Sequence numbers start at 1.
func (p *Publisher) SelectConfirm() {
	if p.mode == ModePlain {
		p.flush(false)
		p.mode = ModeConfirm
		p.confirms = &confirms{out: p.c.Out, to: p.confirmer, stats: p.c.stats, partners: p.ch.partners}
		if _, ok := p.confirmer.(Overtaker); ok {
			p.confirms.outages = p.c.opts.Outages
		}
		p.complete = p.confirms.complete
	}
}

// drop forgets what is pending.
func (p *Publisher) drop() {
	p.held = nil
	p.c.Account.Release(budget.Transactions, p.txReserved)
	p.txReserved, p.txSpare = 0, 0
	p.following = nil
	for i := range p.pending {
		block.PutArena(p.pending[i].block.Records)
		p.pending[i] = pendingBlock{}
	}
	p.empty()
}

// Close drops all that is not pushed, including an open transaction, stops confirms and returns,
// and removes the publisher from its channel. It must be called at most once.
func (p *Publisher) Close() {
	p.report()
	p.source.Retire()
	if p.active {
		p.c.stats.publishers.Add(-1)
	}
	p.drop()
	p.releaseAcks(false)
	p.buffer = nil // the reader may still fill it
	p.release()
	p.own = nil
	p.StopConfirms()
	p.outgoing.stop()
	p.ch.remove(p)
	p.c.Cluster.Charge(-cost.Publisher)
}

// StopConfirms drops all confirms that are not sent yet, and all later ones.
func (p *Publisher) StopConfirms() {
	if p.confirms != nil {
		p.confirms.stop()
	}
}

// Mode says how a publisher learns that its messages are safe: not at all, by confirms, or by
// commits.
type Mode uint8

const (
	ModePlain Mode = iota
	ModeConfirm
	ModeTx
)
