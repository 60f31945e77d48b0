package queue

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
)

// savedKeys returns Saved.Keys and Saved.HasKeys. It runs on the runner.
func (q *Queue) savedKeys() ([][]byte, bool) {
	switch d := q.deduplicator; {
	case q.forwarder != nil:
		return q.forwarder.sequencer.SettledKeys(), true
	case d != nil && !d.opts.Held:
		return d.window.Keys(), true
	}
	return nil, false
}

// AddKeys adds keys of Saved.Keys that were saved shift milliseconds ago, and returns when they
// are durable. Their messages must be durable before. It returns the number of keys that the queue
// has taken, which is 0 if it keeps none apart from its messages.
func (rs *Restorer) AddKeys(entries []byte, shift int64) (n int, _ error) {
	q := rs.q
	now := q.opts.Clock.Now()
	each := func(visit func(dedup.Entry)) {
		dedup.EachEntry(entries, func(e dedup.Entry) {
			n++
			visit(dedup.Entry{Key: e.Key, Time: min(e.Time+shift, now)})
		})
	}
	done := make(chan error, 1)
	q.call(func() {
		switch d := q.deduplicator; {
		case q.life.ended():
			done <- q.life.refusal()
		case q.forwarder != nil:
			c := q.forwarder.sequencer.Claim()
			each(func(e dedup.Entry) { c.Take(e.Key, e.Time, 0, true) })
			c.Settle(func(uint64) bool { return false }, func(failed []uint64) {
				if len(failed) > 0 {
					done <- ErrUnavailable
				} else {
					done <- nil
				}
			})
		case d != nil && !d.opts.Held:
			k := &restoredKeys{q: q, done: done}
			each(func(e dedup.Entry) {
				if !d.window.Known(e.Key, now) {
					k.last, k.entries = d.window.Add(e.Key, e.Time), dedup.AppendEntry(k.entries, e)
				}
			})
			k.submit()
		default:
			done <- nil
		}
	})
	return n, <-done
}

// restoredKeys owns the op that stores keys of a backup.
type restoredKeys struct {
	q       *Queue
	entries []byte
	last    uint64 // highest number in the window
	done    chan<- error
}

func (k *restoredKeys) submit() {
	j := k.q.deduplicator.journal
	if j == nil || len(k.entries) == 0 {
		k.done <- nil
		return
	}
	op := j.Op(j.Reserve(), k.entries)
	op.Owner = k
	k.q.opts.Log.Submit(op)
}

// Claim implements block.OpOwner.
func (k *restoredKeys) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (k *restoredKeys) Done(op *block.Op, err error) {
	q, desc := k.q, op.Desc
	if err == nil {
		q.post(&item{fn: func() {
			if d := q.deduplicator; !q.life.ended() {
				if tidy := d.journal.Stored(desc, k.entries, k.last, d.window); tidy != nil {
					q.opts.Log.Submit(tidy)
				}
			}
		}})
	} else if q.opts.Replicated {
		err = ErrUnavailable // the next leader can take them
	}
	k.done <- err
}

// eachKey is dedup.Window.From for the keys that savedKeys returns. It runs on the runner.
func (q *Queue) eachKey(from uint64, visit func(dedup.Entry) bool) (next uint64, size int) {
	switch d := q.deduplicator; {
	case q.forwarder != nil:
		return q.forwarder.sequencer.From(from, visit)
	case d != nil && !d.opts.Held:
		return d.window.From(from, visit)
	}
	return 0, 0
}
