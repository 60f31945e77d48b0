package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/few"
)

// sequences is what a replicated queue has had of those who number what they send to it: nodes, with what their clients publish, and queues, with
// their dead letters. After a failover, or when a link was lost, they send again what was not answered, in order. So all that there is to know is
// the highest number of each, and which of the last ones were refused.
//
// The log gets that in the entry that has the messages. Messages of different priorities go to the log on their own, so each subqueue
// has a state of its own for each sender: of a publication of which the log has only a part, the rest is taken when it comes again.
type sequences struct {
	q     *Queue
	known few.Map[streamID, *senderSequence]
	used  uint64 // counts publications
}

type streamID struct {
	publisher bool
	from      uint64 // as far as it is part of a state's name
}

// senderSequence is what one sender sends.
type senderSequence struct {
	id  streamID
	run uint64 // 0 until something comes after a start
	// past is the run before, of which something may still be on its way. Whoever has sent it does not wait for the answer.
	past uint64
	// came is the highest number that has come: all below have come to this engine, too, or were answered.
	came uint64
	// high is the highest number that may have come to this engine or an earlier one.
	high uint64
	used uint64      // the one that was not used for longest is forgotten first
	subs []*progress // by subqueue, nil where there is nothing
}

// progress is what a subqueue has of a stream.
type progress struct {
	run     uint64
	taken   uint64  // every message for the subqueue up to this number was taken, but for the refused ones
	refused []Range // numbers that the sender may ask for again, ascending
}

const (
	// publisherState tells the names of states for nodes from those for queues. Below are eight bits for the subqueue; the rest is the sender.
	publisherState = 1 << 62
	streamShift    = 54
	senderMask     = 1<<streamShift - 1
	// maxRefused bounds the ranges of refused numbers of a stream and subqueue.
	maxRefused = 10_000
)

// numbers are those of the records of a publication.
type numbers struct {
	senderSequence *senderSequence
	// last is the highest: no record of the stream up to it comes behind these ones to the same subqueue.
	last uint64
	each []uint64 // of all records, while the queue refuses some
}

// takeIn prepares p for a replicated queue, and takes out of it what the queue has had already. It returns false if there is nothing left to be taken.
func (st *sequences) takeIn(p *Publication) bool {
	p.Source = nil // which is another log's: where p comes from is told by its Batch
	keepAll(&p.Block)
	from := p.Origin
	if from == nil {
		return true
	}
	s := st.of(from)
	first, last := from.First, from.First+uint64(p.Block.Count)-1
	if s == nil || first-from.Missing > s.came+1 || s.crowded() { // what was sent before it is lost, and comes again first
		w := p.waiter()
		w.done(ErrUnavailable)
		return false
	}
	p.numbers = &numbers{senderSequence: s, last: last}
	if first <= s.high || st.q.set.refuses() || from.Keeps {
		p.numbers.each = make([]uint64, p.Block.Count)
		for i := range p.numbers.each {
			p.numbers.each[i] = first + uint64(i)
		}
	}
	repeated := first <= s.high
	s.came, s.high = max(s.came, last), max(s.high, last)
	return !repeated || st.takeRest(p)
}

// of returns what is known of a sender, nil if the run is over.
func (st *sequences) of(from *Origin) *senderSequence {
	st.used++
	id := streamID{from.Publisher, from.Queue & senderMask}
	s := st.known.Get(id)
	if s == nil {
		if st.known.Len() >= maxOrigins {
			st.forget()
		}
		s = st.add(id)
	}
	switch from.Run {
	case s.run:
	case s.past:
		return nil
	default:
		s.begin(from.Run)
	}
	s.used = st.used
	open := max(from.Open, 1)
	s.came = max(s.came, open-1)
	for _, g := range s.subs {
		for g != nil && len(g.refused) > 0 && g.refused[0].Last < open {
			g.refused = g.refused[1:]
		}
	}
	return s
}

// senders says for a queue that is not to be replicated any more up to which number it has taken
// everything. For the numbers above see convert.go.
func (st *sequences) senders() (list []MovedSender) {
	for id, s := range st.known.All() {
		run, taken := s.run, s.came
		if g := s.had(0); g != nil && (len(st.q.backlog.subqueues) == 1 || st.q.opts.Delays) && (run == 0 || run == g.run) { // an earlier leader may have had more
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

func (st *sequences) add(id streamID) *senderSequence {
	s := &senderSequence{id: id}
	st.known.Set(id, s)
	return s
}

// begin is for the first publication of a run: to this engine, or at all.
func (s *senderSequence) begin(run uint64) {
	s.past, s.run, s.came, s.high = s.run, run, 0, 0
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

// crowded reports whether no more refused numbers can be remembered, until the sender has had its answers.
func (s *senderSequence) crowded() bool {
	for _, g := range s.subs {
		if g != nil && len(g.refused) >= maxRefused {
			return true
		}
	}
	return false
}

// hasRefused reports whether something was refused for which the sender may not have had the answer.
func (s *senderSequence) hasRefused() bool {
	return slices.ContainsFunc(s.subs, func(g *progress) bool { return g != nil && len(g.refused) > 0 })
}

// forget forgets the sender that was heard of least recently.
func (st *sequences) forget() {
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
	if len(remove) > 0 {
		st.q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: st.q.opts.LogID, Lazy: true, Remove: remove})
	}
}

// track returns the index in stream.subs that counts for a subqueue. The slots of a timing wheel
// share one, see timingWheel.appendInOrder.
func (st *sequences) track(subqueue int) int {
	if st.q.opts.Delays {
		return 0
	}
	return subqueue
}

// in returns what a subqueue has of s.
func (s *senderSequence) in(subqueue int) *progress {
	g := s.had(subqueue)
	if g == nil {
		g = &progress{run: s.run}
		s.set(subqueue, g)
	}
	return g
}

// had is in without making anything: it returns nil if there is nothing.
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

// takeRest takes out of p what has come before, and has it answered as it was then. It returns false if nothing is left.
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
		case g != nil && g.refuses(number):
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
	if p.Flow != nil {
		p.Flow.Done(b.Size() - kept.Size())
	}
	p.Block, p.Seqs, p.numbers.each = kept, seqs, each
	st.answerAgain(w, refused)
	return kept.Count > 0
}

// answerAgain answers what has come before once the log has it for good.
func (st *sequences) answerAgain(w waiter, refused []uint64) {
	st.q.log.after(func(err error) {
		if err == nil && len(refused) > 0 {
			w.batch.Refuse(refused...)
		}
		w.done(err)
	})
}

func (g *progress) refuses(number uint64) bool {
	_, ok := slices.BinarySearchFunc(g.refused, number, func(r Range, n uint64) int {
		switch {
		case r.Last < n:
			return -1
		case r.First > n:
			return 1
		}
		return 0
	})
	return ok
}

// refuse notes that the queue has no room for record i of p, which is at the start of b.
// For its sender a letter that is passed on counts as taken.
func (st *sequences) refuse(p *Publication, i int, b []byte, passedOn bool) {
	if p.numbers == nil {
		return
	}
	g, n := p.numbers.senderSequence.in(st.q.backlog.subqueueOf(b, 0)), p.numbers.each[i]
	if passedOn {
		g.taken = max(g.taken, n)
	} else {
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

// streamNote is what the log is to have of a stream with a segment.
type streamNote struct {
	senderSequence *senderSequence
	name           uint64
	value          progress
}

// note adds to what is stored with the segment, which is not claimed, how far its subqueue has the stream.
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
	s.notes = append(s.notes, streamNote{n.senderSequence, n.senderSequence.id.state(sub), value})
}

// state returns the name of the state for a subqueue.
func (id streamID) state(subqueue uint64) uint64 {
	name := originState | subqueue<<streamShift | id.from
	if id.publisher {
		name |= publisherState
	}
	return name
}

// op returns the op that stores n.
func (n *streamNote) op(queue uint64) *block.Op {
	value := n.value.encode()
	return &block.Op{Kind: block.OpState, Queue: queue, Desc: block.Desc{Base: n.name, Size: uint32(len(value))}, Records: value}
}

// A state is run and taken, eight bytes each, and the ranges of refused numbers: how many numbers lie before each, and how many it has.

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

// isStream tells what the log of a replicated queue holds of streams from its other states.
func isStream(s block.State) bool {
	return s.Desc.Base&originState != 0 && s.Desc.Base < deliveredNote
}

// recover takes over what the log holds.
func (st *sequences) recover(states []block.State) {
	for _, v := range states {
		if !isStream(v) {
			continue
		}
		g, subs := decodeProgress(v.Value), []int{int(v.Desc.Base >> streamShift & 0xff)}
		if g == nil && isOrigin(v) { // an older release has converted the queue: the number is for all priorities
			g, subs = &progress{run: binary.LittleEndian.Uint64(v.Value), taken: binary.LittleEndian.Uint64(v.Value[8:])}, nil
			for sub := range st.q.backlog.subqueues {
				subs = append(subs, sub)
			}
		}
		if g == nil {
			st.q.fault("the log has a damaged state", block.ErrCorrupt)
			continue
		}
		id := streamID{v.Desc.Base&publisherState != 0, v.Desc.Base & senderMask}
		s := st.known.Get(id)
		if s == nil {
			s = st.add(id)
		}
		for _, sub := range subs {
			own := *g
			s.set(sub, &own)
		}
	}
}
