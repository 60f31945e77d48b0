package frontend

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/routing"
)

// pendingBlock is a block that is being filled for a queue.
type pendingBlock struct {
	queue  *routing.Queue
	block  block.Block
	buffer *block.Buffer // of the only body, if that is large
	first  uint64        // sequence number of the first record
	seqs   []uint64
}

// note records the sequence number of the record that is about to be appended. Runs need no list.
func (b *pendingBlock) note(seq uint64) {
	switch {
	case b.block.Count == 0:
		b.first = seq
	case b.seqs != nil:
		b.seqs = append(b.seqs, seq)
	case seq != b.first+uint64(b.block.Count):
		b.list(max(firstSeqs, 2*b.block.Count))
		b.seqs = append(b.seqs, seq)
	}
}

// firstSeqs is the least room for sequence numbers when a run ends: where one ends, more will.
const firstSeqs = 16

// list writes the sequence numbers of a run out, with room for others up to n in all.
func (b *pendingBlock) list(n int) {
	b.seqs = make([]uint64, b.block.Count, n)
	for i := range b.seqs {
		b.seqs[i] = b.first + uint64(i)
	}
}

// mayRepeat reports whether something is pending for a queue that drops repetitions. Such a queue must know first what has left it: the
// client may have acknowledged a message and published it again.
func (p *publisher) mayRepeat() bool {
	return slices.ContainsFunc(p.pending, func(b pendingBlock) bool { return b.queue.DropsRepetitions() })
}
