package replica

import (
	"cmp"
	"container/heap"

	"github.com/brokerd/brokerd/amqp/block"
)

// transferOrder merges the queues of a packed transfer by the times at which their shared bodies
// arrived. The copies of a body are thus close together, however long the backlogs are. Queues without
// such bodies are sent one after the other. It is a heap.
type transferOrder []*blockRun

// blockRun is the blocks of one queue and priority, which are in the order of their arrival.
type blockRun struct {
	next, end int   // positions in state.all
	arrived   int64 // of the last shared body that was sent
	ties      int   // bodies that were sent with that time
}

// priorityGap is a distance of offsets that only the priorities of a queue have.
const priorityGap = 1 << 48

func newTransferOrder(blocks []queueBlock) (order transferOrder) {
	for i, b := range blocks {
		continues := i > 0 && b.queue == blocks[i-1].queue && b.desc.Base-blocks[i-1].desc.Base < priorityGap
		if !continues {
			order = append(order, &blockRun{next: i}) // a sorted list is a heap
		}
		order[len(order)-1].end = i + 1
	}
	return order
}

// next returns the position of the block to send.
func (o transferOrder) next() int { return o[0].next }

// advance moves past that block, which has these records.
func (o *transferOrder) advance(records []byte) {
	l := (*o)[0]
	var r block.Record
	for len(records) > 0 {
		n, err := block.Parse(records, nil, &r)
		if err != nil {
			break // a deleted block is sent as zeros
		}
		records = records[n:]
		if r.Flags&block.Copied == 0 || len(r.Body) < minShared {
			continue
		}
		if r.Arrived != l.arrived {
			l.arrived, l.ties = r.Arrived, 0
		}
		l.ties++
	}
	l.next++
	if l.next == l.end {
		heap.Pop(o)
	} else {
		heap.Fix(o, 0)
	}
}

func (o transferOrder) Len() int      { return len(o) }
func (o transferOrder) Swap(i, j int) { o[i], o[j] = o[j], o[i] }
func (o *transferOrder) Push(l any)   { *o = append(*o, l.(*blockRun)) }

func (o transferOrder) Less(i, j int) bool {
	a, b := o[i], o[j]
	return cmp.Or(cmp.Compare(a.arrived, b.arrived), a.ties-b.ties, a.next-b.next) < 0
}

func (o *transferOrder) Pop() any {
	last := (*o)[len(*o)-1]
	*o = (*o)[:len(*o)-1]
	return last
}
