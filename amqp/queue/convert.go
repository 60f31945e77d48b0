package queue

import (
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// A classic queue keeps one number for each sender (origin.go). A replicated queue keeps one for
// each sender and priority (sequence.go), because a failover can leave only some priorities of a
// publication in the log. A conversion must lose neither, or a resent message is accepted twice. So
// a queue that has become classic keeps its sender sequences until their senders have caught up.
//
// The two also treat failure differently. A classic queue outlives a failed write, so it tracks
// which numbers are in memory only, and it stores the numbers of dead letters alone. A replicated
// queue ends at a failed write, stores all numbers and refusals, and rejects a sender's previous
// run.

// states returns the sender sequences as a replicated log stores them, by name.
func (st *sequences) states() map[uint64][]byte {
	states := map[uint64][]byte{}
	for id, s := range st.known.All() {
		for sub, g := range s.subs {
			if g != nil {
				states[id.state(uint64(sub))] = g.encode()
			}
		}
	}
	return states
}

// replicatedSequences returns the states for the senders of a queue that becomes replicated, by
// name.
func (m *MovedQueue) replicatedSequences() map[uint64][]byte {
	states := map[uint64][]byte{}
	maps.Copy(states, m.Sequences)
	for _, s := range m.Senders {
		id := senderID{s.Queue&block.PublisherState != 0, s.Queue & senderMask}
		g := progress{run: s.Run, taken: max(s.Taken, s.Highest), refused: s.Refused}
		for _, l := range m.Subqueues {
			name := id.state(uint64(l.Number))
			if former := decodeProgress(states[name]); former == nil || former.run != g.run || former.taken < g.taken {
				states[name] = g.encode()
			}
		}
	}
	return states
}

// takeConverted removes from p the records that the queue received while it was replicated. The
// last record of p has the number o.taken. It returns false if nothing is left.
func (og *origins) takeConverted(p *Publication, o *origin) bool {
	st, from := &og.q.sequences, p.Origin
	id := senderID{from.Publisher, from.Queue & senderMask}
	s := st.known.Get(id)
	if s == nil {
		return true
	}
	if s.run != from.Run {
		s.begin(from.Run)
	}
	first := o.taken + 1 - uint64(p.Block.Count)
	if o.taken >= s.high { // from here on o knows all that s does
		st.known.Delete(id)
	}
	if first > s.high {
		return true
	}
	p.numbers = &numbers{senderSequence: s}
	for n := first; n <= o.taken; n++ {
		p.numbers.each = append(p.numbers.each, n)
		if slices.ContainsFunc(s.subs, func(g *progress) bool { return g != nil && inRanges(g.refused, n) }) {
			o.refuse(n)
		}
	}
	left := st.takeRest(p)
	p.numbers = nil
	return left
}
