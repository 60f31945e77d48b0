package migrate

import (
	"context"
	"errors"
	"io"

	"github.com/brokerd/brokerd/frontend/link"
)

var errUnplaced = errors.New("messages could be neither moved nor replaced with copies")

// meter is a source at RabbitMQ that keeps its pair's limitUse up to date. Only Cancel may be
// called by another goroutine than that of the pair.
type meter struct {
	link.Returner
	pair    *pair
	queue   *queueInfo
	reading int64 // 1 or 2

	inHand  map[uint64]uint32 // the failures of the messages that are not settled, by tag
	drained bool              // no message is on its way
	err     error
}

func newMeter(p *pair, q *queueInfo, source link.Returner, reading int64) *meter {
	return &meter{Returner: source, pair: p, queue: q, reading: reading, inHand: make(map[uint64]uint32), err: errUnplaced}
}

func (m *meter) Receive(ctx context.Context) ([]link.Message, error) {
	batch, err := m.Returner.Receive(ctx)
	if err == io.EOF {
		m.drained = true
	} else if err != nil && ctx.Err() == nil {
		m.err = err
	}
	var fresh bool
	for _, next := range batch {
		m.inHand[next.Tag] = next.Failures
		fresh = fresh || !next.Redelivered
		m.pair.sawExpiration = m.pair.sawExpiration || expires(next)
	}
	if len(batch) == 0 {
		return batch, err
	}
	var worst int64
	for _, failures := range m.inHand {
		worst = max(worst, int64(failures))
	}
	m.record(func(w *limitUse) {
		w.most = max(w.most, worst)
		if fresh { // returned messages come first, so all of them are in hand or have moved
			w.most = worst
		}
		if m.reading == 1 {
			w.reserve(m.queue.deliveryLimit)
		}
	})
	return batch, err
}

// record changes the limitUse, and has it saved soon if the next job would assume too little.
func (m *meter) record(f func(*limitUse)) {
	m.pair.change(func(s *pairState) {
		f(&s.limitUse)
		if !s.limitUse.saved.covers(s.limitUse.toSave()) {
			m.pair.r.unsaved.Store(true)
		}
	})
}

// Ack forgets the messages even if it fails, because they have a copy.
func (m *meter) Ack(tags ...uint64) error {
	for _, tag := range tags {
		delete(m.inHand, tag)
	}
	if err := m.Returner.Ack(tags...); err != nil {
		return err
	}
	m.record(func(w *limitUse) {
		if w.futile > 0 {
			m.pair.r.unsaved.Store(true)
		}
		w.futile, w.reserved.futile = 0, roundCost
	})
	return nil
}

func (m *meter) Return(tags ...uint64) error {
	m.record(func(w *limitUse) {
		for _, tag := range tags {
			w.most = max(w.most, int64(m.inHand[tag])+1)
			delete(m.inHand, tag)
		}
	})
	return m.Returner.Return(tags...)
}

func (m *meter) Close() {
	m.Returner.Close()
	m.settle()
}

// settle counts the returns that the end of the source has caused.
func (m *meter) settle() {
	var exceeded bool
	m.record(func(w *limitUse) {
		broken := !m.drained
		if broken {
			w.most++
		}
		for _, failures := range m.inHand {
			w.most = max(w.most, int64(failures)+1)
			broken = broken || !m.queue.affordsRereading(failures)
		}
		if broken {
			w.fail(m.reading, m.err)
			m.pair.r.unsaved.Store(true)
			exceeded = w.most > m.queue.deliveryLimit
		}
	})
	if exceeded {
		m.pair.r.lose(lostToLimit(m.pair.name))
	}
}

// metered reports whether the transfer spends a delivery limit. brokerd does not count its returns.
func (t *transfer) metered() bool { return t.from == there && t.origin.countsReturns() }

// read replaces the transfer's consumer.
func (t *transfer) read(ctx context.Context, amqp10 bool, window int64) error {
	t.amqp10, t.cancelled = amqp10, false
	err := t.attach(ctx, amqp10, t.origin, window, nil)
	if !t.metered() {
		return err
	}
	reading := int64(1)
	if t.second {
		reading = roundCost
	}
	if err == nil {
		t.source = newMeter(t.pair, t.origin, t.source.(link.Returner), reading)
	} else if link.MayHaveDelivered(err) {
		(&meter{pair: t.pair, queue: t.origin, reading: reading, err: err}).settle()
	}
	return err
}
