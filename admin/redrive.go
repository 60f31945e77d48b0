package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A redrive reads pages that grow from firstPage while they take less than pageTime. Slow targets
// and quotas thus get batches that end well within queue.ReplaceTime.
const firstPage, pageTime = 16, 500 * time.Millisecond

// redrive is one call of RedriveMessages.
type redrive struct {
	mover
	filter *messageFilter
	to     destination
	count  uint64 // most messages to send
	most   int    // in a batch
	pace   func(messages int) bool
	writes bool // it began with the permission for to.exchange, and ends when that is lost
}

// RedriveMessages runs on the node that is asked, which knows the caller's rights.
func (svc *queueService) RedriveMessages(r *adminv1.RedriveMessagesRequest, out grpc.ServerStreamingServer[adminv1.RedriveMessagesResponse]) error {
	ctx := out.Context()
	d, h, err := svc.newRedrive(ctx, r)
	if err != nil {
		return toStatus(err)
	}
	if !svc.broker.State().Knows(meta.FeatureReplacements) {
		if err := svc.checkNotPaused(h.ID()); err != nil {
			return err
		}
		older := &fetched{ctx: ctx, handle: h}
		defer older.giveBack()
		d.source = older
	}
	st, err := h.Status()
	if err != nil {
		return toStatus(d.access.QueueError(err, d.from.Name))
	}
	if st.Delayed > 0 {
		d.left, d.why = uint64(st.Delayed), errors.New("it waits for a retry")
	}
	total := min(uint64(st.Ready+st.Delayed), d.count)
	tell := func() error {
		h.Touch() // the queue must not expire meanwhile
		return out.Send(&adminv1.RedriveMessagesResponse{Sent: d.sent, Skipped: d.left, Total: total, Reason: d.reason()})
	}
	err = d.run(ctx, st.Ready, tell)
	return toStatus(cmp.Or(d.awaitRemoval(), err, d.blocked, tell())) // tells the counts after a failure too
}

func (svc *queueService) newRedrive(ctx context.Context, r *adminv1.RedriveMessagesRequest) (d *redrive, h queue.Handle, err error) {
	if r.Exchange != nil && r.GetOriginalExchange() {
		return nil, nil, violation("original_exchange", "want either this or exchange")
	}
	d = &redrive{mover: mover{service: svc, detail: "redriven", dryRun: r.GetDryRun()}, count: cmp.Or(r.GetCount(), math.MaxUint64), most: queue.MaxPeek}
	if rate := int64(r.GetRate()); rate > 0 && !d.dryRun {
		d.pace, d.most = tasks.Pace(ctx.Done(), rate, 0), int(rate/100+1)
	}
	if d.filter, err = newMessageFilter(r.GetFilter()); err != nil {
		return nil, nil, err
	}
	if d.access, err = act(ctx, svc.broker, r.GetVhost()); err != nil {
		return nil, nil, err
	}
	if h, err = d.access.QueueForRead(r.GetName()); err != nil {
		return nil, nil, err
	}
	if d.from = d.access.State().QueueByID(h.ID()); d.from == nil {
		return nil, nil, d.access.QueueError(queue.ErrGone, r.GetName())
	} else if d.from.IsStream() {
		return nil, nil, d.access.QueueError(stream.ErrUnsupported, r.GetName())
	}
	toQueue := !r.GetOriginalExchange() && (r.GetSourceQueue() || svc.broker.Adopted(upgrade.RedriveToQueue))
	// A publisher can forge x-death, so only those who may write to any queue can bypass the exchange.
	d.to = destination{from: d.from.Name, exchange: r.Exchange, originalExchange: !toQueue || d.access.CheckPublish("") != nil}
	d.source, d.writes = &inPlace{queue.Scan{Handle: h}}, r.Exchange != nil && d.access.CheckPublish(r.GetExchange()) == nil
	return d, h, nil
}

// letter is a message of the source, with its copy or the reason why it stays.
type letter struct {
	*queue.Peeked
	to  frontend.Message
	why error
}

// readAhead starts to read and address up to n messages. The result waits for them.
func (d *redrive) readAhead(n int) func() ([]letter, error) {
	var page []letter
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = guard(func() error {
			list, err := d.source.Next(n)
			page = make([]letter, len(list))
			for i := range list {
				l, r := &page[i], &list[i].Record
				if l.Peeked, l.why = &list[i], errFiltered; d.filter.match(r.RoutingKey, r.Properties, r.Body) {
					l.to, l.why = d.to.address(r)
				}
			}
			return err
		})
	}()
	return func() ([]letter, error) {
		<-done
		return page, err
	}
}

// run examines at most ready messages, and calls tell after each page.
func (d *redrive) run(ctx context.Context, ready int, tell func() error) error {
	next := d.readAhead(min(firstPage, ready))
	defer func() { _, _ = next() }() // only waits: that page is not needed
	for size := firstPage; ready > 0 && d.sent < d.count; {
		if err := cmp.Or(ctx.Err(), d.access.CheckRead(d.from.Name)); err != nil {
			return err
		}
		page, err := next()
		if err != nil {
			return d.access.QueueError(err, d.from.Name)
		} else if len(page) == 0 {
			break
		}
		if ready -= len(page); ready > 0 {
			next = d.readAhead(min(size, ready))
		}
		began := time.Now()
		for i := 0; i < len(page) && d.sent < d.count; i++ {
			if err := d.offer(ctx, &page[i]); err != nil {
				return err
			}
		}
		if err := cmp.Or(d.flush(ctx), tell()); err != nil {
			return err
		}
		if time.Since(began) < pageTime {
			size = min(4*size, queue.MaxPeek)
		} else {
			size = max(size/2, 1)
		}
	}
	return nil
}

// offer passes m to the mover if it is to be sent.
func (d *redrive) offer(ctx context.Context, m *letter) error {
	if m.why != nil {
		d.leave(m.why)
		return nil
	}
	left := d.left
	if err := d.add(ctx, m.Peeked, m.to); err != nil {
		return err
	}
	if d.writes && d.left > left {
		if err := d.access.CheckPublish(*d.to.exchange); err != nil {
			return err
		}
	}
	if d.pace != nil && d.left == left && !d.pace(1) {
		return ctx.Err()
	}
	if n := len(d.batch); n >= d.most || d.sent+uint64(n) >= d.count {
		return d.flush(ctx)
	}
	return nil
}
