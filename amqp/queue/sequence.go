package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/few"
)

// sequences lets a replicated queue accept each numbered message once, see Origin. For each sender
// it keeps the highest number and the recent refusals, and stores them in the same log entry as the
// messages.
//
// Each subqueue writes its own entries, so it has its own state for each sender. If only some
// priorities of a publication were committed, a resend adds exactly the others.
type sequences struct {
	q *Queue
	Senders
}

// Senders remembers how far each sender's numbers have come, see Origin. The zero value knows none.
// Its exported methods serve streams, which have one subqueue and refuse no message.
type Senders struct {
	known few.Map[senderID, *senderSequence]
	used  uint64 // counts lookups, as a clock for senderSequence.used
}

type senderID struct {
	publisher bool
	from      uint64 // Origin.Queue & senderMask
}

// senderSequence is the state of one sender.
type senderSequence struct {
	id  senderID
	run uint64 // Origin.Run; 0 until this engine hears from the sender
	// past is the previous run. Its publications may still arrive, but no sender waits for them.
	past uint64
	// insists is set when past has sent its first open number, and run has not been heard since.
	insists bool
	// received is the highest number that this engine has received. All lower ones were also
	// received or answered.
	received uint64
	// high is the highest number that this or an earlier engine may have received.
	high uint64
	used uint64      // time of last use; the least recently used sender is evicted first
	subs []*progress // by subqueue; entries may be nil
}

// progress is the state of one sender in one subqueue.
type progress struct {
	run     uint64
	taken   uint64  // the subqueue's messages up to this number were accepted or are in refused
	refused []Range // refused numbers that the sender may resend, ascending
}

const (
	// Below its flags, the name of a sender's state has eight bits for the subqueue, and then the sender.
	sequenceShift = 54
	senderMask    = 1<<sequenceShift - 1
	// maxRefused bounds the ranges of refused numbers for one sender and subqueue.
	maxRefused = 10_000
)

// numbers holds the sender's numbers for a publication.
type numbers struct {
	senderSequence *senderSequence
	// last is the highest number. No later record of the sender in the same subqueue has a number
	// up to it.
	last uint64
	each []uint64 // by record; set only if records may be refused or duplicates
}

// takeIn prepares p for a replicated queue and removes duplicates. It returns false if nothing is
// left.
func (st *sequences) takeIn(p *Publication) bool {
	p.Source = nil // those ops belong to another log; the source waits for Batch
	makePersistent(&p.Block)
	from := p.Origin
	if from == nil {
		return true
	}
	s, evict := st.of(from, st.q.opts.LogID)
	if evict != nil {
		st.q.opts.Log.Submit(evict)
	}
	first, last := from.First, from.First+uint64(p.Block.Count)-1
	if s.mustResend(from) {
		p.Answer(ErrUnavailable)
		return false
	}
	p.numbers = &numbers{senderSequence: s, last: last}
	if first <= s.high || st.q.set.refuses() || st.q.deduplicator != nil || from.Keeps || st.q.set.limited() && p.moved() {
		p.numbers.each = make([]uint64, p.Block.Count)
		for i := range p.numbers.each {
			p.numbers.each[i] = first + uint64(i)
		}
	}
	repeated := first <= s.high
	s.received, s.high = max(s.received, last), max(s.high, last)
	return !repeated || st.takeRest(p)
}

// mustResend reports whether a publication is out of turn. s may be nil.
func (s *senderSequence) mustResend(from *Origin) bool {
	return s == nil || from.First-from.Missing > s.received+1 || s.crowded()
}

// of returns the state of a sender, or nil if from belongs to its previous run. evict, if not nil,
// deletes the state of another sender from the queue's log.
func (st *Senders) of(from *Origin, queue uint64) (_ *senderSequence, evict *block.Op) {
	st.used++
	id := senderID{from.Publisher, from.Queue & senderMask}
	s := st.known.Get(id)
	if s == nil {
		if st.known.Len() >= maxOrigins {
			evict = st.forget(queue)
		}
		s = st.add(id)
	}
	switch from.Run {
	case s.run:
	case s.past:
		// A late batch from a former leader of a sending queue can have displaced the live run. Only
		// that one starts over when it is refused.
		if over := !from.Publisher && from.First-from.Missing <= from.Open; !over || !s.insists {
			s.insists = s.insists || over
			return nil, evict
		}
		fallthrough
	default:
		s.begin(from.Run)
	}
	s.used, s.insists = st.used, false
	open := max(from.Open, 1)
	s.received = max(s.received, open-1)
	for _, g := range s.subs {
		for g != nil && len(g.refused) > 0 && g.refused[0].Last < open {
			g.refused = g.refused[1:]
		}
	}
	return s, evict
}

// senders returns, for a conversion to a classic queue, the number up to which each sender's
// messages were all accepted. For higher numbers see convert.go.
func (st *sequences) senders() (list []MovedSender) {
	for id, s := range st.known.All() {
		run, taken := s.run, s.received
		// an earlier leader may have accepted more
		if g := s.had(0); g != nil && (len(st.q.backlog.subqueues) == 1 || st.q.opts.Delays) && (run == 0 || run == g.run) {
			run, taken = g.run, max(taken, g.taken)
		}
		if run == 0 {
			continue
		}
		for _, g := range s.subs {
			if g != nil && len(g.refused) > 0 {
				taken = min(taken, g.refused[0].First-1)
			}
		}
		o := Origin{Publisher: id.publisher, Queue: id.from}
		list = append(list, MovedSender{Queue: o.sender(), Run: run, Taken: taken})
	}
	return list
}

func (st *Senders) add(id senderID) *senderSequence {
	s := &senderSequence{id: id}
	st.known.Set(id, s)
	return s
}

// begin handles the first publication of a run that this engine sees.
func (s *senderSequence) begin(run uint64) {
	s.past, s.run, s.received, s.high = s.run, run, 0, 0
	for sub, g := range s.subs {
		if g == nil || g.run != run {
			s.subs[sub] = nil
			continue
		}
		s.high = max(s.high, g.taken)
		if n := len(g.refused); n > 0 {
			s.high = max(s.high, g.refused[n-1].Last)
		}
	}
}

// crowded reports whether s has reached maxRefused. That lasts until the sender has its answers.
func (s *senderSequence) crowded() bool {
	for _, g := range s.subs {
		if g != nil && len(g.refused) >= maxRefused {
			return true
		}
	}
	return false
}

// hasRefused reports whether there is a refusal that the sender may not have received.
func (s *senderSequence) hasRefused() bool {
	return slices.ContainsFunc(s.subs, func(g *progress) bool { return g != nil && len(g.refused) > 0 })
}

// forget evicts the least recently used sender. It returns the op that deletes its state, or nil.
func (st *Senders) forget(queue uint64) *block.Op {
	var oldest *senderSequence
	for _, s := range st.known.All() {
		if oldest == nil || s.used < oldest.used {
			oldest = s
		}
	}
	st.known.Delete(oldest.id)
	var remove []block.Desc
	for sub, g := range oldest.subs {
		if g != nil {
			remove = append(remove, block.Desc{Base: oldest.id.state(uint64(sub))})
		}
	}
	if len(remove) == 0 {
		return nil
	}
	return &block.Op{Kind: block.OpState, Queue: queue, Lazy: true, Remove: remove}
}

// track returns the index in senderSequence.subs for a subqueue. The slots of a timing wheel share
// one, see timingWheel.appendInOrder.
func (st *sequences) track(subqueue int) int {
	if st.q.opts.Delays {
		return 0
	}
	return subqueue
}

// in returns the progress of s in a subqueue, and creates it if needed.
func (s *senderSequence) in(subqueue int) *progress {
	g := s.had(subqueue)
	if g == nil {
		g = &progress{run: s.run}
		s.set(subqueue, g)
	}
	return g
}

// had returns the progress of s in a subqueue, or nil.
func (s *senderSequence) had(subqueue int) *progress {
	if subqueue < len(s.subs) {
		return s.subs[subqueue]
	}
	return nil
}

func (s *senderSequence) set(subqueue int, g *progress) {
	for len(s.subs) <= subqueue {
		s.subs = append(s.subs, nil)
	}
	s.subs[subqueue] = g
}

// takeRest removes duplicates from p and repeats their original answers. It returns false if
// nothing is left.
func (st *sequences) takeRest(p *Publication) bool {
	q, b, s := st.q, &p.Block, p.numbers.senderSequence
	var kept block.Block
	var seqs, each, refused []uint64
	var rec block.Record
	again := 0
	for i, pos := 0, 0; i < b.Count; i++ {
		n, err := block.Parse(b.Records[pos:], b.Tail, &rec)
		if err != nil {
			q.fault("a published message is damaged", err)
			break
		}
		g, number := s.had(st.track(q.backlog.subqueueOf(b.Records[pos:], 0))), p.numbers.each[i]
		pos += n
		switch {
		case g != nil && inRanges(g.refused, number):
			refused = append(refused, p.seq(i))
			again++
		case g != nil && number <= g.taken:
			again++
		default:
			kept.Append(&rec)
			seqs, each = append(seqs, p.seq(i)), append(each, number)
		}
	}
	if again == 0 {
		return true
	}
	w := waiter{batch: p.Batch}
	if kept.Count > 0 {
		p.Batch.Add()
	}
	p.shrinkTo(kept, seqs)
	p.numbers.each = each
	st.answerAgain(w, refused)
	return kept.Count > 0
}

// answerAgain answers duplicates once their originals are committed.
func (st *sequences) answerAgain(w waiter, refused []uint64) {
	st.q.log.after(func(err error) {
		if err == nil && len(refused) > 0 {
			w.batch.Refuse(refused...)
		}
		w.done(err)
	})
}

// refuse records the refusal of record i of p, which is at the start of b. A dead letter that is
// passed on to the dead-letter exchange counts as accepted.
func (st *sequences) refuse(p *Publication, i int, b []byte, passedOn bool) {
	if p.numbers == nil {
		return
	}
	s, n := p.numbers.senderSequence, p.numbers.each[i]
	switch g := s.in(st.q.backlog.subqueueOf(b, 0)); {
	case passedOn:
		g.taken = max(g.taken, n)
	case p.Origin.resends():
		s.received = min(s.received, n-1)
	default:
		g.refused = appendRange(g.refused, Range{n, n})
	}
}

// upTo returns the numbers for the records of p before record i.
func (p *Publication) upTo(i int) *numbers {
	if p.numbers == nil || i == 0 {
		return p.numbers
	}
	return &numbers{senderSequence: p.numbers.senderSequence, last: p.numbers.each[i-1]}
}

// sequenceNote is a copy of a sender's progress that is stored with a segment.
type sequenceNote struct {
	senderSequence *senderSequence
	name           uint64
	value          progress
}

// note advances the sender's progress to n and adds it to the segment, which must be unclaimed.
func (s *segment) note(n *numbers) {
	sub := uint64(s.q.sequences.track(int(s.blk.base >> subqueueShift)))
	g := n.senderSequence.in(int(sub))
	g.taken = max(g.taken, n.last)
	value := progress{run: g.run, taken: g.taken, refused: slices.Clone(g.refused)}
	for i := range s.notes {
		if s.notes[i].senderSequence == n.senderSequence {
			s.notes[i].value = value
			return
		}
	}
	s.notes = append(s.notes, sequenceNote{n.senderSequence, n.senderSequence.id.state(sub), value})
}

// state returns the name of the state for a subqueue.
func (id senderID) state(subqueue uint64) uint64 {
	name := block.OriginState | subqueue<<sequenceShift | id.from
	if id.publisher {
		name |= block.PublisherState
	}
	return name
}

// op returns the op that stores n.
func (n *sequenceNote) op(queue uint64) *block.Op {
	value := n.value.encode()
	return &block.Op{Kind: block.OpState, Queue: queue, Desc: block.Desc{Base: n.name, Size: uint32(len(value))}, Records: value}
}

// encode returns the stored form of g: run and taken in eight bytes each, then the gap before and
// the length of each refused range as varints.

func (g *progress) encode() []byte {
	b := make([]byte, 0, 16+4*len(g.refused))
	b = binary.LittleEndian.AppendUint64(b, g.run)
	b = binary.LittleEndian.AppendUint64(b, g.taken)
	next := uint64(0)
	for _, r := range g.refused {
		b = binary.AppendUvarint(b, r.First-next)
		b = binary.AppendUvarint(b, r.Last-r.First+1)
		next = r.Last + 1
	}
	return b
}

func decodeProgress(b []byte) *progress {
	if len(b) < 16 {
		return nil
	}
	g := &progress{run: binary.LittleEndian.Uint64(b), taken: binary.LittleEndian.Uint64(b[8:])}
	next := uint64(0)
	for b = b[16:]; len(b) > 0; {
		gap, n := binary.Uvarint(b)
		length, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 || length == 0 {
			return nil
		}
		g.refused = append(g.refused, Range{next + gap, next + gap + length - 1})
		next += gap + length
		b = b[n+m:]
	}
	return g
}

// isSequence reports whether s is the stored progress of a sender.
func isSequence(s block.State) bool {
	return s.Desc.Base&block.OriginState != 0 && s.Desc.Base < block.DeliveredState
}

// recover loads the stored sender sequences.
func (st *sequences) recover(states []block.State) {
	if err := st.Recover(states, len(st.q.backlog.subqueues)); err != nil {
		st.q.fault("the log has a damaged state", err)
	}
}

// Recover loads the senders' states, which have the top bit of their names set, and ignores others.
// It skips a damaged one and returns block.ErrCorrupt in the end.
func (st *Senders) Recover(states []block.State, subqueues int) (err error) {
	for _, v := range states {
		if !isSequence(v) {
			continue
		}
		g, subs := decodeProgress(v.Value), []int{int(v.Desc.Base >> sequenceShift & 0xff)}
		if g == nil && isOrigin(v) { // converted by an older release: one number for all priorities
			g, subs = &progress{run: binary.LittleEndian.Uint64(v.Value), taken: binary.LittleEndian.Uint64(v.Value[8:])}, nil
			for sub := range subqueues {
				subs = append(subs, sub)
			}
		}
		if g == nil {
			err = block.ErrCorrupt
			continue
		}
		id := senderID{v.Desc.Base&block.PublisherState != 0, v.Desc.Base & senderMask}
		s := st.known.Get(id)
		if s == nil {
			s = st.add(id)
		}
		for _, sub := range subs {
			own := *g
			s.set(sub, &own)
		}
	}
	return err
}

// Take accepts count records for a stream, of which the first repeated ones are duplicates. state
// must be stored together with the others. It is nil if the sender must resend all.
func (st *Senders) Take(from *Origin, count int, log block.StreamLog, stream uint64) (repeated int, state *block.Op) {
	s, evict := st.of(from, stream)
	if evict != nil {
		log.Submit(evict)
	}
	if s.mustResend(from) {
		return 0, nil
	}
	g, last := s.in(0), from.First+uint64(count)-1
	if g.taken >= from.First {
		repeated = int(min(g.taken, last) - from.First + 1)
	}
	s.received, g.taken = max(s.received, last), max(g.taken, last)
	note := sequenceNote{s, s.id.state(0), *g}
	return repeated, note.op(stream)
}
