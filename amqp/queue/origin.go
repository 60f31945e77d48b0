package queue

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// origins lets a classic queue accept each numbered message once. For a replicated queue see
// sequences, and convert.go for the differences.
type origins struct {
	q     *Queue
	known map[uint64]*origin // by Origin.sender
	used  uint64             // counts lookups, as a clock for origin.used
	// passing counts the passages of all origins.
	passing int
}

// Origin numbers the records of a Publication. The sender is a queue that sends dead letters, or a
// node that forwards its clients' publishes. After a lost connection it first resends all
// unanswered records, in order. So the highest number of each sender suffices to detect duplicates.
type Origin struct {
	// Publisher means that the sender is a node. Queue then identifies the node and Run its
	// process.
	Publisher bool
	Queue     uint64 // ID of the sender
	Run       uint64 // identifies the series of numbers; never 0
	First     uint64 // number of the first record, from 1; the others are consecutive
	Open      uint64 // the sender has received the answers for all lower numbers
	// Missing is how many numbers just before First will not be sent. They belong to damaged dead
	// letters, or to publishes that an earlier leader answered out of order. The gap is counted
	// from the last number sent to this leader, or from Open-1.
	Missing uint64
	// Keeps means that the sender resends refused records in a new run. After one refusal the queue
	// refuses the rest of this run, which would otherwise overtake.
	Keeps bool
}

// OnlyRun is the Run of a sending queue that resends refused records with the same numbers. A full
// queue treats the first record that it refuses, and all later ones, as never received. The runs of
// other sending queues are odd.
const OnlyRun = 2

// resends reports whether o, which may be nil, is of OnlyRun.
func (o *Origin) resends() bool { return o != nil && !o.Publisher && o.Run == OnlyRun }

// origin is the state of one sender.
type origin struct {
	run      uint64
	taken    uint64 // highest number received; all lower ones were received or answered
	unstored uint64 // highest number that the log could not store
	used     uint64 // time of last use; the least recently used sender is evicted first
	// refused lists the numbers refused by a full queue, ascending, while the sender may resend
	// them.
	refused []Range
	// passages are the publications in flight, ascending.
	passages []*passage
	receipts *receipts // nil before the first write
}

// passage is a range of incoming dead letters that a full queue may have forwarded to its own
// dead-letter exchange, and that are not stored yet. Their source holds the only durable copy, so
// no stored number may cover them and a duplicate must not be confirmed.
type passage struct {
	Range
	duplicates []*duplicate
}

const (
	// maxOrigins bounds the senders that a queue remembers.
	maxOrigins = 10_000
	// originLen is the length of such a state: three numbers, the last without its top byte. The
	// first release reads every state as deduplication keys, and this is too short to hold one.
	originLen = 23
)

// errUnstored answers a duplicate whose original could not be stored.
var errUnstored = errors.New("the letters are in memory only")

// takeOnce removes duplicates from p, which must have an Origin. It returns false if nothing is
// left.
func (og *origins) takeOnce(p *Publication) bool {
	from, n := p.Origin, uint64(p.Block.Count)
	o := og.of(from)
	o.taken = max(o.taken, from.Open-1)
	for len(o.refused) > 0 && o.refused[0].Last < from.Open {
		o.refused = o.refused[1:]
	}
	next := o.taken + 1
	for i := uint64(0); len(o.refused) > 0 && i < n && from.First+i < next; i++ {
		if inRanges(o.refused, from.First+i) {
			p.Refuse(i)
		}
	}
	switch {
	case from.First-from.Missing > next || len(o.refused) >= maxRefused: // the sender must resend
		p.Batch.Lose()
		p.Batch.refuseAll()
		p.Answer(nil)
		return false
	case from.First+n <= next:
		og.answerAgain(p.waiter(), o, Range{from.First, from.First + n - 1})
		return false
	case from.First < next:
		p.Batch.Add()
		og.answerAgain(waiter{batch: p.Batch, kept: p.SenderRetains}, o, Range{from.First, next - 1})
		p.shrinkTo(og.q.copyRecords(p, int(next-from.First), p.Block.Count))
	}
	o.taken = from.First + n - 1
	if og.q.sequences.known.Len() > 0 && !og.takeConverted(p, o) {
		return false
	}
	// nodes do not resend after a restart
	if og.q.opts.Durable && p.Block.Persistent > 0 && !from.Publisher {
		p.Source = append(slices.Clip(p.Source), og.note(from.sender(), o, next-1))
	}
	return true
}

// refuse notes that the queue has no room for record i of p.
func (og *origins) refuse(p *Publication, i int) {
	if p.Origin == nil {
		return
	}
	// p may have lost records to filtering
	o, n := og.of(p.Origin), p.Origin.First+p.seq(i)-p.Batch.First
	if p.Origin.resends() {
		o.taken = min(o.taken, n-1)
	} else {
		o.refuse(n)
	}
}

// refuse adds n to the refused numbers. Only after takeConverted can there be higher ones.
func (o *origin) refuse(n uint64) {
	at := len(o.refused)
	for at > 0 && o.refused[at-1].First > n {
		at--
	}
	if at > 0 && o.refused[at-1].Last+1 == n {
		o.refused[at-1].Last = n
	} else {
		o.refused = slices.Insert(o.refused, at, Range{n, n})
	}
}

// sender returns the key of the sender. Nodes and queues are told apart as in a replicated log.
func (o *Origin) sender() uint64 {
	if o.Publisher {
		return block.PublisherState | o.Queue&senderMask
	}
	return o.Queue
}

// of returns the state of a sender, which it creates or resets for a new run.
func (og *origins) of(from *Origin) *origin {
	og.used++
	o := og.known[from.sender()]
	if o == nil {
		if len(og.known) >= maxOrigins {
			og.forget()
		}
		o = &origin{}
		og.add(from.sender(), o)
	}
	if o.run != from.Run {
		*o = origin{run: from.Run}
	}
	o.used = og.used
	return o
}

// forget evicts the least recently used sender.
func (og *origins) forget() {
	q := og.q
	var oldest uint64
	for id, o := range og.known {
		if first := og.known[oldest]; first == nil || o.used < first.used {
			oldest = id
		}
	}
	stored := og.known[oldest].stored(oldest)
	delete(og.known, oldest)
	if q.opts.Durable {
		q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Lazy: true, Remove: stored})
	}
}

// answerAgain answers duplicates from o once their originals are stored.
func (og *origins) answerAgain(w waiter, o *origin, numbers Range) {
	(&duplicate{w, og.q, o, numbers}).await()
}

// await answers r after the passages that overlap it and all submitted writes have completed.
func (r *duplicate) await() {
	q := r.q
	for _, p := range r.o.passages {
		if p.First <= r.Last && r.First <= p.Last {
			p.duplicates = append(p.duplicates, r)
			return
		}
	}
	if q.opts.Durable {
		q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: q.opts.LogID, Owner: r})
	} else {
		r.answer(nil)
	}
}

// duplicate is a resent range of messages that waits for its answer. It owns a log barrier.
type duplicate struct {
	waiter
	q     *Queue
	o     *origin
	Range // of their numbers
}

// Claim implements block.OpOwner.
func (r *duplicate) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. It answers on the runner, which by then knows whether the
// originals were stored.
func (r *duplicate) Done(_ *block.Op, err error) { r.q.post(&item{fn: func() { r.answer(err) }}) }

// answer ends the wait, unless the write of the originals may still be repeated.
func (r *duplicate) answer(err error) {
	unsure := r.kept && (err != nil || r.o.receipts.postpones())
	switch {
	case unsure && r.q.life.ended():
		err = ErrUnavailable
	case unsure:
		r.q.after(retryDelay, func() {
			if r.q.life.ended() {
				r.done(ErrUnavailable)
			} else {
				r.await()
			}
		})
		return
	case err == nil && r.First <= r.o.unstored:
		err = errUnstored
	}
	r.done(err)
}

// unstored records a failed write. Any publish received so far may be in memory only, so its
// duplicates are not confirmed.
func (og *origins) unstored() {
	for id, o := range og.known {
		if id&block.PublisherState != 0 {
			o.unstored = o.taken
		}
	}
}

func originDesc(sender uint64) block.Desc {
	return block.Desc{Base: block.OriginState | sender, Size: originLen}
}

// encode returns the stored form of o, all of whose messages must be stored.
func (o *origin) encode() []byte { return encodeOrigin(o.run, o.storable(), o.unstored) }

// storable returns the number to store. There is no room for refusals, so it stays below the first
// one. After a restart, messages resent from there on are accepted.
func (o *origin) storable() uint64 {
	taken := o.taken
	if len(o.refused) > 0 {
		taken = min(taken, o.refused[0].First-1)
	}
	if len(o.passages) > 0 {
		taken = min(taken, o.passages[0].First-1)
	}
	return taken
}

// add sets the state of a sender.
func (og *origins) add(sender uint64, o *origin) {
	if og.known == nil {
		og.known = make(map[uint64]*origin)
	}
	og.known[sender] = o
}

// noteAfter postpones the write of the sender's number until all of p is stored, here or elsewhere.
// It is for a publication that admit splits over several transactions.
func (og *origins) noteAfter(p *Publication) {
	if len(p.Source) == 0 {
		return
	}
	q, whole, from := og.q, p.Batch, p.Origin
	n := p.Source[len(p.Source)-1].Owner.(*originOp)
	p.Source = p.Source[:len(p.Source)-1]
	way := &passage{Range: Range{from.First, n.taken}}
	n.o.passages = append(n.o.passages, way)
	og.passing++
	p.Batch = &Batch{First: whole.First, Last: whole.Last, Complete: func(parts *Batch) {
		whole.Refuse(parts.Refused()...)
		if parts.Unstored() {
			whole.SetUnstored()
			n.Done(nil, errUnstored)
		}
		q.post(&item{fn: func() {
			og.passing--
			n.o.passages = slices.DeleteFunc(n.o.passages, func(p *passage) bool { return p == way })
			if q.life.ended() {
				for _, r := range way.duplicates {
					r.done(ErrUnavailable)
				}
				whole.Done()
				return
			}
			if !parts.Unstored() && n.o.run == n.run {
				op := og.note(from.sender(), n.o, 0)
				op.Owner = loneNote{op.Owner.(*originOp)}
				q.opts.Log.Submit(op)
			}
			og.answerAgain(waiter{batch: whole, kept: true}, n.o, way.Range)
			for _, r := range way.duplicates {
				r.await()
			}
		}})
	}}
	p.Batch.Add()
}

// numbered reports whether an origin is stored with the segment.
func (s *segment) numbered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.with, func(op *block.Op) bool { _, ok := op.Owner.(*originOp); return ok })
}

// isOrigin reports whether s is a stored origin or one of its receipts.
func isOrigin(s block.State) bool {
	return s.Desc.Base&block.OriginState != 0 && s.Desc.Base < block.DeliveredState && len(s.Value) == originLen
}
