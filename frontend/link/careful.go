package link

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// failureHistory is what a job remembers of its failures at another broker, from one attempt to the
// next.
type failureHistory struct {
	crashed bool // see Subscription.afterCrash
	detour  bool // the next source is a detour
}

// careful is a Conn whose sources spare the delivery limits of another broker.
type careful struct {
	Conn
	dialer   *Dialer
	options  DialOptions
	mode     AckMode
	reporter *Reporter
	through  sync.Map // the queues whose returned messages have all come, so that a later consumer need not be wary
}

// Careful returns c for the Wary consumers of a job whose source has the options o. They count
// Status.Setbacks, and read over AMQP 1.0 what the broker fails to deliver over 0-9-1.
func (d *Dialer) Careful(c Conn, o DialOptions, mode AckMode, r *Reporter) Conn {
	if IsBrokerd(c) || mode == NoAck {
		return c
	}
	return &careful{Conn: c, dialer: d, options: o, mode: mode, reporter: r}
}

func (c *careful) Source(ctx context.Context, s Subscription) (_ Source, err error) {
	r := c.reporter
	r.mu.Lock()
	before := r.failureHistory
	r.failureHistory.detour = false
	r.mu.Unlock()

	_, through := c.through.Load(s.Queue)
	s.Wary, s.afterCrash = s.Wary && !through, before.crashed
	w := &watched{conn: c, queue: s.Queue, prefetch: int(cmp.Or(s.Prefetch, defaultCredit10)), detour: before.detour, began: time.Now()}
	if w.detour {
		w.Source, err = c.openDetour(ctx, s)
	} else {
		w.Source, err = c.Conn.Source(ctx, s)
	}
	if err != nil {
		if MayHaveDelivered(err) && ctx.Err() == nil {
			w.fail(err)
		}
		return nil, err
	}
	return w, nil
}

// watched is a Source that tells its job's Reporter of progress and setbacks.
type watched struct {
	Source
	conn     *careful
	queue    string
	prefetch int
	sizes    Gauge // Receive owns it
	detour   bool
	began    time.Time

	received, acked atomic.Bool
	failed          sync.Once
}

func (w *watched) Receive(ctx context.Context) ([]Message, error) {
	batch, err := w.Source.Receive(ctx)
	switch {
	case err == nil:
		if first := !w.received.Swap(true); first && !batch[0].Redelivered {
			w.conn.through.Store(w.queue, true)
		}
		w.sizes.Note(&batch[0])
		if w.sizes.linkWindow(w.prefetch) < w.prefetch { // the next consumer must begin with a narrow window too
			w.conn.through.Delete(w.queue)
		}
	case err != io.EOF && err != ErrAgain && ctx.Err() == nil:
		w.fail(err)
	}
	return batch, err
}

func (w *watched) Ack(tags ...uint64) error {
	if err := w.Source.Ack(tags...); err != nil {
		w.fail(err)
		return err
	}
	if !w.acked.Swap(true) {
		r := w.conn.reporter
		r.mu.Lock()
		defer r.mu.Unlock()
		r.status.Setbacks = 0
	}
	return nil
}

func (w *watched) Close() {
	w.Source.Close()
	if err := w.conn.Err(); err != nil { // another call may have noticed it before Receive
		w.fail(err)
	} else if w.received.Load() {
		w.fail(errClosed)
	}
}

// fail records the end of the source, and chooses the protocol of the next one.
func (w *watched) fail(why error) {
	w.failed.Do(func() {
		r := w.conn.reporter
		r.mu.Lock()
		defer r.mu.Unlock()
		// A source that has waited long in vain had nothing to lose.
		idle := !w.received.Load() && time.Since(w.began) > maxRetryDelay
		if w.acked.Load() || idle {
			r.status.Setbacks = 0
		} else {
			r.status.Setbacks++
		}
		if !Crashed(why) || w.conn.options.AMQP10 {
			return
		}
		r.failureHistory.crashed = true
		if w.detour {
			// Returned messages take turns. A strict alternation could give each the wrong protocol.
			r.failureHistory.detour = r.status.Setbacks%4 == 2
		} else {
			r.failureHistory.detour = errors.Is(why, ErrUnreadable) && w.conn.mode == OnConfirm
		}
	})
}

// detour is a source of AMQP 1.0 in place of one of 0-9-1. It takes one message at a time, and fails
// with ErrAgain after the first that has not needed it.
type detour struct {
	Source
	conn       Conn
	last, over atomic.Bool
}

func (c *careful) openDetour(ctx context.Context, s Subscription) (Source, error) {
	o := c.options
	o.AMQP10 = true
	conn, err := c.dialer.Dial(ctx, []URI{c.URI()}, o)
	if err != nil {
		return nil, err
	}
	s.Prefetch = 1
	source, err := conn.Source(ctx, s)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &detour{Source: source, conn: conn}, nil
}

func (d *detour) Receive(ctx context.Context) ([]Message, error) {
	batch, err := d.Source.Receive(ctx)
	if err == io.EOF && d.over.Load() {
		return nil, ErrAgain
	}
	if len(batch) > 0 && !Needs10(&batch[0]) {
		d.last.Store(true)
	}
	return batch, err
}

func (d *detour) Ack(tags ...uint64) error {
	if d.last.Load() {
		d.over.Store(true)
		if err := d.Cancel(context.Background()); err != nil { // it has no credit to wait for
			return err
		}
	}
	return d.Source.Ack(tags...)
}

func (d *detour) Close() {
	d.Source.Close()
	d.conn.Close()
}
