package amqp10

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
)

// outbound is a link on which the server sends. It implements frontend.Link.
type outbound struct {
	*link
	settled  bool     // deliveries are settled when they are sent
	consumes bool     // it has a consumer, whose tag is the link's name
	browser  *browser // nil unless it copies the messages of a queue

	// Only the session's owner uses these.
	credited  bool     // listed in session.credited
	responses [][]byte // of the management node; they wait for credit

	// The outbox guards the rest.
	count, credit uint32
	reserved      int             // the part of credit that a queue is about to use
	ticket        frontend.Ticket // for the session's window
	drain         bool            // as the client last said
	draining      bool            // the client waits to hear that the credit is used up
	flows         uint32          // counts the client's grants
	nudge         chan struct{}   // wakes the goroutine in pump; nil if there is none
	// waiting counts its frames in the session's backlog. A flow or a detach must follow them.
	waiting  int
	flowDue  bool
	farewell *wire10.Detach
	// activity is that of its consumer, and told what the client knows of it.
	activity, told queue.Activity
}

// flow applies the link's part of a flow. The outbox is locked.
func (o *outbound) flow(f *wire10.Flow) {
	if f.Credit.Set {
		o.credit = remaining(f.Credit.N, f.DeliveryCount.N, o.count)
	}
	o.drain, o.draining, o.flowDue, o.flows = f.Drain, f.Drain, o.flowDue || f.Echo, o.flows+1
	o.answer()
	o.markCredited()
}

func (o *outbound) markCredited() {
	if !o.credited {
		o.credited, o.s.credited = true, append(o.s.credited, o)
	}
}

// answer sends the flow or the detach that is due, once no transfer can follow it. The outbox is
// locked.
func (o *outbound) answer() {
	switch drained := o.draining && o.credit == 0; {
	case o.waiting > 0:
	case o.farewell != nil:
		o.s.conn.sendLocked(o.s.id, o.farewell)
		o.farewell = nil
	case o.reserved > 0 || o.closed:
	case o.flowDue || drained:
		o.flowDue, o.draining = false, o.draining && !drained
		o.sendFlow(o.drain)
	case o.activity != o.told && o.flows > 0 && !o.draining: // a client may take any flow for the end of its drain
		o.sendFlow(false)
	}
}

func (o *outbound) sendFlow(drain bool) {
	f := wire10.Flow{Handle: wire10.Some(o.handle), DeliveryCount: wire10.Some(o.count), Credit: wire10.Some(o.credit), Drain: drain}
	if o.told = o.activity; o.told != queue.Up {
		b, start := wire10.Begin(nil)
		b = wire10.AppendBool(wire10.AppendSymbol(b, "rabbitmq:active"), o.told == queue.SingleActive)
		f.Properties = wire10.Encoded(wire10.EndMap(b, start))
	}
	o.s.sendFlow(f)
}

// ActivityChanged implements frontend.Link.
func (o *outbound) ActivityChanged(c *frontend.Consumer) {
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockAndWrite()
	if now := c.Activity(); now != queue.Up && !o.s.ended && !o.s.conn.closing {
		o.activity = now
		o.answer()
	}
}

// Released implements frontend.Link. The deliveries stay unsettled, so that the client answers.
func (o *outbound) Released(lo, hi uint64) {
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockAndWrite()
	if o.waiting == 0 && !o.closed && !o.s.ended && !o.s.conn.closing { // it must not overtake its transfers
		d := wire10.Disposition{First: uint32(lo - 1), Last: uint32(hi - 1), State: wire10.State{Code: wire10.CodeReleased}}
		o.s.conn.sendLocked(o.s.id, &d)
	}
}

// room returns how many of n messages may be sent now. The outbox is locked.
func (o *outbound) room(n int) int {
	if c := o.s.conn; o.closed || o.failure != nil || c.closing || c.congested() {
		return 0
	}
	w, granted := &o.s.window, min(int64(n), max(0, int64(o.credit)-int64(o.reserved)))
	w.starved = w.starved || granted > int64(w.room)
	if granted == 0 || !w.turns.Admit(&o.ticket, w.room > 0) {
		return 0
	}
	// A turn beyond the window waits in the backlog, and so is the first to use the next window.
	return int(min(granted, int64(cmp.Or(w.room, w.reopened))))
}

// Reserve implements frontend.CreditSource.
func (o *outbound) Reserve(n int) int {
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockForFlush()
	n = o.room(n)
	o.reserved += n
	return n
}

// Unreserve implements frontend.CreditSource.
func (o *outbound) Unreserve(n int) {
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockAndWrite()
	o.reserved = max(0, o.reserved-n)
	o.answer()
}

// Credit implements frontend.CreditSource.
func (o *outbound) Credit() int {
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockForFlush()
	return int(min(o.credit, math.MaxInt32))
}

// Started implements frontend.Sender.
func (*session) Started(*frontend.Consumer) {}

// Send implements frontend.Sender. Records that differ only in their bodies are converted once.
func (s *session) Send(to *frontend.Consumer, firstTag uint64, p *queue.Piece) {
	o, head := to.CreditSource.(*outbound), s.conn.head
	d := convert.Delivery{Redelivered: p.Redelivered, Failures: p.Failures, FromStream: to.Stream != nil,
		LikeRabbitMQ: s.conn.LikeRabbitMQ()}
	var r block.Record
	var rest convert.Rest
	var previous []byte // the last converted record without its body, if head can be reused
	for i, records := uint64(0), p.Records; i < uint64(p.Count); i++ {
		if previous != nil && bytes.HasPrefix(records, previous) {
			n := len(previous) + len(rest.Body)
			rest.Body, records = records[len(previous):n], records[n:]
		} else {
			n, err := block.Parse(records, p.Tail, &r)
			if err != nil {
				invariant.Broken("deliveries are not sent", err) // the queue has checked them
				s.Fail(err)
				break
			}
			d.Offset, previous = p.First+i, nil
			if head, rest = convert.AppendDelivery(head[:0], &r, &d); rest.Opaque && !d.FromStream {
				previous = records[:n-len(r.Body)]
			}
			records = records[min(n, len(records)):]
		}
		o.transmit(firstTag+i, head, rest, p.Buffer)
	}
	if p.Buffer.Done(); cap(head) <= keptScratch {
		s.conn.head = head
	}
	o.reserved = max(0, o.reserved-p.Count)
	o.answer()
}

// Cancelled implements frontend.Sender.
func (s *session) Cancelled(c *frontend.Consumer) {
	o := c.CreditSource.(*outbound)
	forbidden := c.Forbidden
	s.later(func() { o.close(cmp.Or(forbidden, o.errLost(c.QueueID(), c.Failure())), true) })
}

// errLost explains why the link's queue serves it no longer. why may be nil.
func (o *outbound) errLost(queueID uint64, why error) error {
	if !o.s.conn.Access.Exists(queueID) {
		return o.errDeleted()
	}
	return failure(detachForced, "queue '%s' in vhost '%s': %v", o.status.Queue, o.s.conn.VHost, cmp.Or(why, queue.ErrUnavailable))
}

// emit sends a message that no queue has delivered. It returns false if the client has no room.
func (o *outbound) emit(head []byte, rest convert.Rest) bool {
	return o.s.ch.Deliveries.Emit(func(tag uint64) bool {
		if o.room(1) == 0 {
			return false
		}
		o.transmit(tag, head, rest, nil)
		o.answer()
		return true
	})
}

// wake acts on new credit or a reopened window.
func (o *outbound) wake() {
	if o.consumes {
		o.s.ch.Deliveries.Wake(o.status.Name)
	}
	for len(o.responses) > 0 && o.emit(o.responses[0], convert.Rest{}) {
		o.dropResponses(1)
	}
	o.s.conn.Out.Lock()
	defer o.s.conn.Out.UnlockAndWrite()
	if o.nudge == nil && o.pumps() {
		o.nudge = make(chan struct{}, 1)
		nudge := o.nudge
		go o.s.conn.Guard(func() { o.pump(nudge) })
		return
	}
	tasks.Signal(o.nudge)
}

// pumps reports whether pump has work. The outbox is locked.
func (o *outbound) pumps() bool {
	return (o.draining || o.browser != nil) && o.credit > 0 && !o.closed && o.failure == nil
}

// pump asks its queue again after a pause, which doubles within these bounds.
const minPause, maxPause = time.Millisecond, 250 * time.Millisecond

// pump does what needs questions to the queue: it feeds a browser, and ends a drain when nothing is
// left. It ends with the credit or the link.
func (o *outbound) pump(nudge <-chan struct{}) {
	c := o.s.conn
	for backoff := (tasks.Backoff{First: minPause, Last: maxPause}); !c.Interrupted(); {
		c.Out.Lock()
		flows, active := o.flows, o.pumps()
		if !active {
			o.nudge = nil
		}
		if c.Out.UnlockAndWrite(); !active {
			return
		}
		more := o.pending()
		c.Out.Lock()
		// A later grant may follow a publish that the answer does not cover.
		if !more && o.draining && o.flows == flows && o.reserved == 0 {
			o.count, o.credit = o.count+o.credit, 0
			o.answer()
			o.s.later(o.wake) // a leader on another node must learn that the credit is gone
		}
		c.Out.UnlockAndWrite()
		select {
		case <-nudge:
			backoff.Reset()
		case <-time.After(backoff.Next()):
		case <-c.Ending():
		}
	}
}

// pending reports whether the source has more to send. A queue that stays without a leader has not.
func (o *outbound) pending() bool {
	if o.browser != nil {
		return o.browse()
	}
	if !o.consumes {
		return false
	}
	more, err := o.s.ch.Deliveries.Pending(o.status.Name)
	return more && err == nil
}

// browser is a position among the ready messages of a queue. Only pump uses it.
type browser struct {
	handle  queue.Handle
	from    queue.PeekFrom
	selects *filter.Filter // nil for all
}

// browse sends copies while the client has room, and returns false at the end of the queue.
func (o *outbound) browse() bool {
	b, c := o.browser, o.s.conn
	for c.Out.WaitForRoom(c.Ending()) {
		c.Out.Lock()
		limit := o.room(queue.MaxPeek)
		if c.Out.UnlockAndWrite(); limit == 0 {
			return true
		}
		if b.selects != nil {
			limit = max(limit, queue.MaxPeek/10)
		}
		page, err := queue.Ask(b.handle, nil, queue.Query{Kind: queue.QueryBrowse, From: b.from, Limit: limit})
		if err != nil {
			o.fail(o.errLost(b.handle.ID(), err))
			return true
		}
		for _, m := range page.Messages {
			d := convert.Delivery{Redelivered: m.Redelivered, Failures: m.Failures, LikeRabbitMQ: o.s.conn.LikeRabbitMQ()}
			head, rest := convert.AppendDelivery(nil, &m.Record, &d)
			var sections wire10.Message
			selected := b.selects == nil || wire10.ParseMessage(slices.Concat(head, rest.Body, rest.Foot), &sections) == nil && b.selects.Match(&sections)
			if selected && !o.emit(head, rest) {
				return true
			}
			b.from.At = new(m.Offset + 1)
		}
		if !page.More {
			return false
		}
	}
	return true
}
