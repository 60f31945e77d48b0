package stream

import (
	"cmp"
	"context"
	"errors"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// holdTime is how long a reader keeps its blocks in memory while its receiver has no room.
	holdTime = time.Second
	// A message above 1/heldShare of the memory budget is not kept, but read again.
	heldShare = 256
	// retryPause follows a read that has failed.
	retryPause = 200 * time.Millisecond
)

// readerLabels identifies readers in CPU profiles.
var readerLabels = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "stream"))

// reader serves one consumer. Only its goroutine calls the consumer's Receiver.
type reader struct {
	s        *Stream
	c        *queue.Consumer
	opts     *queue.Reading
	ctx      context.Context
	stop     context.CancelFunc
	wake     chan struct{} // capacity 1
	done     chan struct{} // closed after the last delivery
	transit  *Transit      // nil unless the receiver is a Relay
	position atomic.Uint64 // the next offset to deliver
	barred   atomic.Bool   // it reads for a member that is not active; changed under Stream.mu

	// Stream.mu guards these.
	cancelled bool
	news      []queue.Activity // what a member has yet to be told

	// The goroutine owns the rest.
	cursor    cursor
	blocked   bool // the receiver owes a Wake
	unflushed bool
	failing   bool // the last read has failed
	timer     *time.Timer
	piece     [1]queue.Piece
}

// damage is the last damage beyond repair that a reader has met.
type damage struct {
	*block.DamageError
	tag string // of that reader, which with a filter returns at an earlier offset
}

// Consume implements queue.Handle. It may also fail with a Refusal. Exclusive and Priority have no
// effect, because consumers do not compete.
func (s *Stream) Consume(c *queue.Consumer) error {
	o := cmp.Or(c.Stream, &queue.Reading{})
	if len(o.Filter.Values) > MaxFilterValues {
		return refusef("a filter may have %d values, not %d", MaxFilterValues, len(o.Filter.Values))
	}
	if o.Join || o.Group != "" {
		if err := checkName(o.Group); err != nil {
			return err
		}
	}
	start, err := s.Call(Request{Op: OpResolve, From: o.From, Name: o.Name})
	if err != nil {
		return err
	}
	r := &reader{s: s, c: c, opts: o, wake: make(chan struct{}, 1), done: make(chan struct{})}
	if r.cursor, err = s.newCursor(start.Offset, o.Filter, o.Packed, r.deliver); err != nil {
		return err
	}
	if relay, ok := c.Receiver.(Relay); ok {
		r.transit = relay.Transit()
	}
	r.cursor.enveloped = o.Enveloped
	r.position.Store(start.Offset)
	return s.locked(func() error {
		if s.condemned {
			return queue.ErrUnavailable
		}
		if d := s.damage; d.DamageError != nil && !o.Join && start.Offset < d.Next &&
			(start.Offset >= d.First || c.Returning && c.Tag == d.tag) {
			return Refusal(d.Error())
		}
		r.ctx, r.stop = context.WithCancel(readerLabels)
		if s.readers[c] = r; !o.Join {
			s.consumers++
			s.meter.unused.Store(0)
		}
		s.join(r)
		s.working.Go(r.run)
		return nil
	})
}

// Cancel implements queue.Handle.
func (s *Stream) Cancel(c *queue.Consumer) {
	s.mu.Lock()
	r := s.readers[c]
	if r != nil {
		r.cancelled = true
		s.missing = s.missing || c.Lost.Load()
	}
	s.mu.Unlock()
	if r != nil {
		r.stop()
		<-r.done
	}
}

// Wake implements queue.Handle.
func (s *Stream) Wake(c *queue.Consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.readers[c]; r != nil {
		r.signal()
	}
}

// Query implements queue.Querier for queue.QueryPending and queue.QueryStream.
func (s *Stream) Query(c *queue.Consumer, q queue.Query) (a queue.Answer, err error) {
	if r, ok := q.Request.(*Request); ok {
		return s.answer(r)
	}
	err = s.locked(func() error {
		r := s.readers[c]
		a.More = r != nil && r.position.Load() < s.readable && !s.paused.Load()
		return nil
	})
	return a, err
}

func (r *reader) signal() { tasks.Signal(r.wake) }

// halted reports whether r must not deliver. A signal follows when that ends.
func (r *reader) halted() bool { return r.barred.Load() || r.s.paused.Load() }

func (r *reader) run() {
	pprof.SetGoroutineLabels(r.ctx)
	r.timer = time.NewTimer(holdTime)
	for r.ctx.Err() == nil {
		if r.opts.Join {
			r.report()
		} else {
			r.read()
		}
	}
	r.flush()
	s := r.s
	s.mu.Lock()
	if delete(s.readers, r.c); !r.opts.Join {
		if s.consumers--; s.consumers == 0 {
			s.meter.unused.Store(s.opts.Clock.Now())
		}
	}
	if s.leave(r); invariant.Checking {
		s.checkInvariants()
	}
	tell := !r.cancelled && !s.silent
	s.mu.Unlock()
	close(r.done)
	if tell {
		r.c.Receiver.Cancelled(r.c)
	}
}

// read delivers one extent, or waits until that may be possible.
func (r *reader) read() {
	s, c := r.s, &r.cursor
	c.next = max(c.next, s.first.Load())
	r.position.Store(c.next)
	if r.blocked || r.halted() {
		r.wait(nil, 0)
		return
	}
	grown, shared := s.await(c.next)
	if grown != nil {
		r.wait(grown, 0)
		return
	}
	e := s.opts.Cache.get(s, c.next)
	if e == nil {
		r.flush() // the disk may be slow
		var err error
		if e, err = s.load(c.next, shared); err != nil {
			r.failed(err)
			return
		}
	}
	r.failing = false
	c.scan(e)
}

// await returns nil if offset is readable, and otherwise a channel that the next commit closes.
// shared reports whether the stream has several readers.
func (s *Stream) await(offset uint64) (grown <-chan struct{}, shared bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if offset < s.readable {
		return nil, s.consumers > 1
	}
	return s.grown.Next(), false
}

// failed handles an error of the log. The reader never skips messages: it waits for the repair, or
// ends if there can be none.
func (r *reader) failed(err error) {
	if err != errTrimmed && !r.failing && r.ctx.Err() == nil {
		r.failing = true
		r.s.logError("a consumer cannot read its stream", err)
	}
	d, ok := errors.AsType[*block.DamageError](err)
	if !ok || d.Repairable {
		r.wait(nil, retryPause)
		return
	}
	r.s.mu.Lock()
	r.s.damage = damage{d, r.c.Tag}
	r.s.mu.Unlock()
	r.c.Fail(Refusal(d.Error()))
	r.stop()
}

// wait returns after a Wake, at the reader's end, when event is closed, or after a positive limit.
func (r *reader) wait(event <-chan struct{}, limit time.Duration) {
	r.flush()
	var timeout <-chan time.Time
	if limit > 0 {
		r.timer.Reset(limit)
		timeout = r.timer.C
	}
	select {
	case <-r.wake:
		r.blocked = false
	case <-r.ctx.Done():
	case <-event:
	case <-timeout:
	}
}

func (r *reader) flush() {
	if r.unflushed {
		r.unflushed = false
		r.c.Receiver.Flush(r.c, true)
	}
}

// deliver is cursor.emit. It gives up if the receiver has no room for holdTime, or if retention
// removes the messages meanwhile.
func (r *reader) deliver(p queue.Piece) (taken int) {
	s := r.s
	for p.Count > 0 {
		if r.blocked && int64(p.Bytes) <= max(s.opts.Cache.memory.Budget()/heldShare, loadLen) {
			r.wait(nil, holdTime)
		}
		if r.blocked || r.ctx.Err() != nil || r.halted() || p.First < s.first.Load() || block.ArrivedOf(p.Records) < s.horizon() {
			break
		}
		r.c.Expect(p)
		n := r.c.Receiver.Reserve(r.c, p.Count)
		if r.blocked = n < p.Count; n == 0 {
			continue
		}
		r.piece[0], p = split(p, n)
		head := &r.piece[0]
		end := End(head)
		if invariant.Checking {
			r.checkPiece(head.First, end)
		}
		if r.transit != nil {
			r.transit.add(head, &s.meter.delivered)
		} else {
			s.meter.delivered.Add(end - head.First)
		}
		r.position.Store(end)
		head.Buffer.Hold()
		r.c.Receiver.Deliver(r.c, r.piece[:])
		r.piece[0], r.unflushed = queue.Piece{}, true
		taken += n
	}
	return taken
}

// split returns the first n records of p, and the others.
func split(p queue.Piece, n int) (head, rest queue.Piece) {
	if n >= p.Count {
		return p, rest
	}
	pos := lenOf(p.Records, n)
	return queue.Piece{Records: p.Records[:pos:pos], First: p.First, Count: n, Bytes: pos},
		queue.Piece{Records: p.Records[pos:], First: p.First + uint64(n), Count: p.Count - n, Bytes: p.Bytes - pos}
}
