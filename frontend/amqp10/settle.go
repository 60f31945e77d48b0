package amqp10

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

// settlement is a run of consecutive delivery ids with one outcome.
type settlement struct {
	first, count uint32
	outcome      queue.Outcome
	tx           *frontend.Publisher // nil outside a transaction
}

func outcomeOf(s *wire10.State) queue.Outcome {
	switch {
	case s.Code == wire10.CodeAccepted:
		return queue.Ack
	case s.Code == wire10.CodeRejected, s.Undeliverable:
		return queue.Drop
	case s.Failed:
		return queue.Requeue
	}
	return queue.Release // also the default outcome
}

func (s *session) disposition(f *wire10.Frame) error {
	var d wire10.Disposition
	switch err := d.Decode(f.Fields); {
	case err != nil:
		return malformed(err)
	case int32(d.Last-d.First) < 0:
		return failure(invalidField, "disposition from %d to %d", d.First, d.Last)
	case !d.Receiver, !d.Settled && d.State.Code < wire10.CodeReceived:
		return nil
	case !d.Settled && d.State.Code == wire10.CodeReceived:
		s.ch.Deliveries.Extend(s.tags(settlement{first: d.First, count: d.Last - d.First + 1}))
		return nil
	}
	next := settlement{first: d.First, count: d.Last - d.First + 1, outcome: outcomeOf(&d.State)}
	if it := d.State.Annotations.Items(); it.Len() > 0 {
		if err := s.annotate(next, d.State.Annotations); err != nil {
			return err
		}
	}
	tx := s.transaction(d.State.Transaction)
	if tx != nil {
		next.tx = tx.pub
	} else if d.State.Transaction != nil {
		// Clients repeat the state when they settle after a commit, which then finds no delivery.
		// Otherwise the transaction was rolled back.
		next.outcome, d.State = queue.Release, wire10.State{Code: wire10.CodeReleased}
	}
	if s.requeued = s.requeued || next.outcome.Requeues(); !s.settling.join(next) {
		s.settle()
		s.settling = next
	}
	switch {
	case d.Settled:
	case tx != nil:
		return tx.owe(next)
	default:
		s.confirm(next, wire10.State{Code: d.State.Code, Failed: d.State.Failed, Undeliverable: d.State.Undeliverable})
	}
	return nil
}

// join extends r by next if that continues it.
func (r *settlement) join(next settlement) bool {
	if r.first+r.count != next.first || r.outcome != next.outcome || r.tx != next.tx || r.count|next.count >= 1<<30 {
		return false
	}
	r.count += next.count
	return true
}

// confirm settles deliveries whose outcome the client has sent without settling them.
func (s *session) confirm(r settlement, state wire10.State) {
	d := wire10.Disposition{First: r.first, Last: r.first + r.count - 1, Settled: true, State: state}
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	s.conn.Out.AppendOwed(func(b []byte) []byte { return d.Append(b, s.id) })
}

// tags returns the delivery tags of a run. Ids wrap, so each stands for the nearest tag.
func (s *session) tags(r settlement) (lo, hi uint64) {
	s.conn.Out.Lock()
	last := s.window.deliveries
	s.conn.Out.UnlockAndWrite()
	first := int64(last) + int64(int32(r.first+1-uint32(last)))
	return uint64(max(first, 0)), uint64(max(first+int64(r.count)-1, 0))
}

func (s *session) settle() {
	if r := s.settling; r.count > 0 {
		lo, hi := s.tags(r)
		s.ch.Deliveries.SettleRange(lo, hi, r.outcome, r.tx)
		s.settling = settlement{}
	}
}

func (s *session) annotate(r settlement, annotations wire10.Value) error {
	if !s.mayWait() {
		return errMustWait
	}
	if err := checkAnnotations(annotations); err != nil {
		return err
	}
	lo, hi := s.tags(r)
	return s.ch.Deliveries.Annotate(lo, hi, wire10.AppendValue(nil, annotations))
}
