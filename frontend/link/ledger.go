package link

import (
	"bytes"
	"context"
	"sync"
)

// condition lets goroutines wait, with a context, for a change of what a mutex guards.
type condition struct{ changed chan struct{} }

// wake ends all waits. The mutex is held.
func (c *condition) wake() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// next returns a channel that the next wake closes. The mutex is held.
func (c *condition) next() <-chan struct{} {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

// wait blocks until met returns true or ctx ends. mu is held, except while it blocks.
func (c *condition) wait(ctx context.Context, mu *sync.Mutex, met func() bool) error {
	for !met() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		changed := c.next()
		mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		mu.Lock()
	}
	return nil
}

// ledger puts the outcomes of a sink's messages into publish order. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	changed condition
	open    []outcome // of the sequence numbers after base
	base    uint64
	ready   []Confirm
	err     error // why the sink has ended
}

type outcome struct {
	sent     *Message // read only by returned
	answered bool
	err      error
}

// add registers messages before they are sent. It keeps the slice.
func (l *ledger) add(messages []Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range messages {
		l.open = append(l.open, outcome{sent: &messages[i]})
	}
}

// answer settles those of the messages first to last that are still open.
func (l *ledger) answer(first, last uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for seq := max(first, l.base+1); seq <= min(last, l.base+uint64(len(l.open))); seq++ {
		if o := &l.open[seq-l.base-1]; !o.answered {
			o.answered, o.err = true, err
		}
	}
	l.advance()
}

// advance moves the answered head of open to ready. mu is held.
func (l *ledger) advance() {
	n := 0
	for ; n < len(l.open) && l.open[n].answered; n++ {
		l.report(1, l.open[n].err)
	}
	clear(l.open[:n])
	l.open, l.base = l.open[n:], l.base+uint64(n)
}

func (l *ledger) report(count int, err error) {
	if i := len(l.ready) - 1; i >= 0 && l.ready[i].Err == err {
		l.ready[i].Count += count
	} else {
		l.ready = append(l.ready, Confirm{count, err})
	}
	l.changed.wake()
}

// returned settles the message that came back as m. A basic.return carries no sequence number, but
// precedes the confirm, and equal messages are interchangeable. If the broker has changed the
// properties, all messages that m could be are sent again: a repeat is better than a loss.
func (l *ledger) returned(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var candidates []*outcome
	for i := range l.open {
		o := &l.open[i]
		if o.answered || o.sent.RoutingKey != m.RoutingKey || o.sent.Exchange != m.Exchange || !bytes.Equal(o.sent.Body, m.Body) {
			continue
		}
		if bytes.Equal(o.sent.Properties, m.Properties) {
			candidates = append(candidates[:0], o)
			break
		}
		candidates = append(candidates, o)
	}
	for _, o := range candidates {
		if o.answered, o.err = true, ErrUnroutable; len(candidates) > 1 {
			o.err = errReturned
		}
	}
	l.advance()
}

// withdraw forgets the last n messages, which were not sent after all.
func (l *ledger) withdraw(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = l.open[:len(l.open)-n]
}

// refuse reports n messages that were not sent, once all earlier ones are answered.
func (l *ledger) refuse(ctx context.Context, n int, why error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changed.wait(ctx, &l.mu, func() bool { return len(l.open) == 0 || l.err != nil }); err != nil {
		return err
	}
	if l.err == nil {
		l.report(n, why)
	}
	return l.err
}

// restart refuses all open messages, and numbers the next one 1.
func (l *ledger) restart(why error) {
	l.answer(0, ^uint64(0), why)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base = 0
}

func (l *ledger) end(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = why
	}
	l.changed.wake()
}

// Confirms implements Sink.
func (l *ledger) Confirms(ctx context.Context) (list []Confirm, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changed.wait(ctx, &l.mu, func() bool { return len(l.ready) > 0 || l.err != nil }); err != nil {
		return nil, err
	}
	if list, l.ready = l.ready, nil; len(list) > 0 {
		return list, nil
	}
	return nil, l.err
}

// acks merges the acknowledgements of a source where no message before them is outstanding.
type acks struct {
	floor uint64          // all tags up to this one are acknowledged
	above map[uint64]bool // the other acknowledged tags
}

func (a *acks) merge(tags []uint64, send func(tag uint64, multiple bool)) {
	var upTo uint64
	for _, tag := range tags {
		if tag != a.floor+1 {
			if a.above == nil {
				a.above = make(map[uint64]bool)
			}
			a.above[tag] = true
			send(tag, false)
			continue
		}
		for upTo, a.floor = tag, tag; a.above[a.floor+1]; a.floor++ {
			delete(a.above, a.floor+1)
		}
	}
	if upTo != 0 {
		send(upTo, true)
	}
}
