package queue

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// origins is the queues of other nodes that send dead letters here.
type origins struct {
	q     *Queue
	known map[uint64]*origin // by id
	used  uint64             // counts what has come of them
	// passing counts the passages of all origins.
	passing int
}

// Dead letters of another node come again when the link was lost before their answers had arrived. The queue that sends them numbers them, and
// sends what was not answered first, in order. So the queue that gets them has to remember no more than the highest number of each sender
// to take every letter once.

// Origin says which letters of a queue of another node a Publication has, or which publications of a node's clients.
type Origin struct {
	// Publisher says that the numbers are those of what a node's clients publish to this queue. Queue stands for the node
	// then, and Run for its process.
	Publisher bool
	Queue     uint64 // id of the queue that sends them
	Run       uint64 // names the series of numbers, never 0
	First     uint64 // number of the first record, from 1; the others follow one by one
	Open      uint64 // the sender has had the answers for all numbers below
	// Missing is how many numbers right before First do not come: letters that are damaged, or publications that an earlier leader has answered, which
	// may happen out of order. A sender without gaps in what it sends to one leader counts from the last number that it sent there, or Open-1.
	Missing uint64
	// Keeps says that the sender keeps what is refused, and sends it again in a new run. All that follows a refused letter in this run is refused,
	// too, or it would overtake that one.
	Keeps bool
}

// origin is what a queue knows of one that sends it letters.
type origin struct {
	run    uint64
	taken  uint64 // highest number that has come: all below have come, too, or were answered
	unkept uint64 // highest number that the log could not store
	used   uint64 // counts publications of all origins: the one that was not used for longest is forgotten first
	// refused is the numbers of what the queue had no room for, ascending, as long as their sender may ask again.
	refused []Range
	// passages are the publications in flight, ascending.
	passages []*passage
}

// passage is letters that a full queue may have passed on to its own dead-letter exchange and that
// are not safe yet. Their source has the only durable copy, so no note in the log may cover them,
// and a repetition must not be confirmed.
type passage struct {
	Range
	repetitions []*repetition
}

const (
	// maxOrigins bounds the senders that a queue remembers.
	maxOrigins = 10_000
	// originState is the highest bit of the names of states that stand for origins. The rest is the sender's id.
	originState = 1 << 63
	// originLen is the length of their values: three numbers, the last without its highest byte. So they have no entry for those who take every
	// state for keys that the queue compares messages with, as the first release does.
	originLen = 23
)

// errUnkept says that letters which come again were not stored the first time.
var errUnkept = errors.New("the letters are in memory only")

// takeOnce takes out of p, which has an Origin, what the queue has had already. It returns false if there is nothing left to be taken.
func (og *origins) takeOnce(p *Publication) bool {
	from, n := p.Origin, uint64(p.Block.Count)
	o := og.of(from)
	o.taken = max(o.taken, from.Open-1)
	for len(o.refused) > 0 && o.refused[0].Last < from.Open {
		o.refused = o.refused[1:]
	}
	next := o.taken + 1
	for i := uint64(0); len(o.refused) > 0 && i < n && from.First+i < next; i++ {
		if (&progress{refused: o.refused}).refuses(from.First + i) {
			p.Refuse(i)
		}
	}
	switch {
	case from.First-from.Missing > next || len(o.refused) >= maxRefused: // what was sent before it is lost, and comes again first
		p.Batch.Lose()
		p.Batch.refuseAll()
		w := p.waiter()
		w.done(nil)
		return false
	case from.First+n <= next:
		og.answerAgain(p.waiter(), o, Range{from.First, from.First + n - 1})
		return false
	case from.First < next:
		p.Batch.Add()
		og.answerAgain(waiter{batch: p.Batch}, o, Range{from.First, next - 1})
		if err := p.skip(int(next - from.First)); err != nil {
			og.q.fault("a dead letter is damaged", err)
		}
	}
	o.taken = from.First + n - 1
	if og.q.sequences.known.Len() > 0 && !og.takeConverted(p, o) {
		return false
	}
	if og.q.opts.Durable && p.Block.Persistent > 0 && !from.Publisher { // who publishes refuses what was not answered when the queue has lost its engine
		p.Source = append(slices.Clip(p.Source), og.note(from.sender(), o))
	}
	return true
}

// refuse notes that the queue has no room for record i of p.
func (og *origins) refuse(p *Publication, i int) {
	if p.Origin == nil {
		return
	}
	o, n := og.of(p.Origin), p.Origin.First+p.seq(i)-p.Batch.First // some that were before it may be taken out of p
	o.refuse(n)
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

// sender is what tells the senders of a queue from each other: a node from a queue, as in the log of a replicated queue.
func (o *Origin) sender() uint64 {
	if o.Publisher {
		return publisherState | o.Queue&senderMask
	}
	return o.Queue
}

// of returns what is known of a sender.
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

// forget forgets the sender that was heard of least recently.
func (og *origins) forget() {
	q := og.q
	var oldest uint64
	for id, o := range og.known {
		if first := og.known[oldest]; first == nil || o.used < first.used {
			oldest = id
		}
	}
	delete(og.known, oldest)
	if q.opts.Durable {
		q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Lazy: true, Remove: []block.Desc{originDesc(oldest)}})
	}
}

// answerAgain answers letters of o that have come before, once they are as safe as they were to become then.
func (og *origins) answerAgain(w waiter, o *origin, numbers Range) {
	(&repetition{w, og.q, o, numbers}).await()
}

// await has r answered after the passages of its letters, and after what the log has been given.
func (r *repetition) await() {
	q := r.q
	for _, p := range r.o.passages {
		if p.First <= r.Last && r.First <= p.Last {
			p.repetitions = append(p.repetitions, r)
			return
		}
	}
	if q.opts.Durable {
		q.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: q.opts.LogID, Owner: r})
	} else {
		r.answer(nil)
	}
}

// repetition is the owner of the barrier behind letters that have come again.
type repetition struct {
	waiter
	q     *Queue
	o     *origin
	Range // of their numbers
}

// Claim implements block.OpOwner.
func (r *repetition) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. The runner answers: by then it knows whether the log could store the letters the first time.
func (r *repetition) Done(_ *block.Op, err error) { r.q.post(&item{fn: func() { r.answer(err) }}) }

func (r *repetition) answer(err error) {
	if err == nil && r.First <= r.o.unkept {
		err = errUnkept
	}
	r.done(err)
}

// skip takes the first n records out of p, which has more. Their Batch is not touched. After an error the rest of p is lost.
func (p *Publication) skip(n int) (err error) {
	b := p.Block
	var kept block.Block
	var seqs []uint64
	var rec block.Record
	for i, pos := 0, 0; i < b.Count; i++ {
		var size int
		if size, err = block.Parse(b.Records[pos:], b.Tail, &rec); err != nil {
			break
		}
		if pos += size; i >= n {
			kept.Append(&rec)
			seqs = append(seqs, p.seq(i))
		}
	}
	if p.Flow != nil {
		p.Flow.Done(b.Size() - kept.Size())
	}
	p.Block, p.Seqs = kept, seqs
	return err
}

// unstored notes that the log has refused something. Publishers who ask again for what has come by now hear that it may be in memory only.
func (og *origins) unstored() {
	for id, o := range og.known {
		if id&publisherState != 0 {
			o.unkept = o.taken
		}
	}
}

// originOp is the owner of what the log is to know of an origin. It goes with the letters.
type originOp struct {
	q     *Queue
	o     *origin
	run   uint64
	taken uint64
}

func originDesc(sender uint64) block.Desc {
	return block.Desc{Base: originState | sender, Size: originLen}
}

// encode returns o as the log has it. That has no room for refused numbers: from the first of them on, what comes again after a restart is taken.
func (o *origin) encode() []byte {
	taken := o.taken
	if len(o.refused) > 0 {
		taken = min(taken, o.refused[0].First-1)
	}
	if len(o.passages) > 0 {
		taken = min(taken, o.passages[0].First-1)
	}
	value := make([]byte, 0, originLen+1)
	for _, n := range []uint64{o.run, taken, o.unkept} {
		value = binary.LittleEndian.AppendUint64(value, n)
	}
	return value[:originLen]
}

// add puts in what is known of a sender.
func (og *origins) add(sender uint64, o *origin) {
	if og.known == nil {
		og.known = make(map[uint64]*origin)
	}
	og.known[sender] = o
}

// note returns the op that stores o.
func (og *origins) note(sender uint64, o *origin) *block.Op {
	q := og.q
	return &block.Op{Kind: block.OpState, Queue: q.opts.LogID, Desc: originDesc(sender), Records: o.encode(),
		Owner: &originOp{q, o, o.run, o.taken}}
}

// noteAfter has the log note what takeOnce has taken of p when all of p is safe, here or elsewhere, instead of with its letters, which do not stay
// together.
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
			n.Done(nil, errUnkept)
		}
		q.post(&item{fn: func() {
			og.passing--
			n.o.passages = slices.DeleteFunc(n.o.passages, func(p *passage) bool { return p == way })
			if q.over() {
				for _, r := range way.repetitions {
					r.done(ErrUnavailable)
				}
				whole.Done()
				return
			}
			if !parts.Unstored() && n.o.run == n.run {
				op := og.note(from.sender(), n.o)
				op.Owner = nil
				q.opts.Log.Submit(op)
			}
			og.answerAgain(waiter{batch: whole}, n.o, way.Range)
			for _, r := range way.repetitions {
				r.await()
			}
		}})
	}}
	p.Batch.Add()
}

// Claim implements block.OpOwner.
func (n *originOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. It is called only if the log could not store the letters.
func (n *originOp) Done(*block.Op, error) {
	n.q.post(&item{fn: func() {
		if n.o.run == n.run {
			n.o.unkept = max(n.o.unkept, n.taken)
		}
	}})
}

func (n *originOp) undo() {}

// numbered reports whether the log is to note with the segment which letters have come.
func (s *segment) numbered() bool {
	return slices.ContainsFunc(s.with, func(op *block.Op) bool { _, ok := op.Owner.(*originOp); return ok })
}

// isOrigin tells what the log holds of origins from its other states.
func isOrigin(s block.State) bool {
	return s.Desc.Base&originState != 0 && s.Desc.Base < deliveredNote && len(s.Value) == originLen
}

// recover takes over what the log holds.
func (og *origins) recover(states []block.State) {
	for _, s := range states {
		if !isOrigin(s) {
			continue
		}
		value := append(slices.Clip(s.Value), 0)
		number := func(i int) uint64 { return binary.LittleEndian.Uint64(value[8*i:]) }
		og.add(s.Desc.Base&^originState, &origin{run: number(0), taken: number(1), unkept: number(2)})
	}
}
