package queue

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// A sender's stored number vouches for all its earlier messages. But the log claims many writes at
// once, and may refuse one and store the next. So the number covers only writes whose outcome is
// known. Each write adds a receipt for its own messages, with a serial number. Writes that are in
// flight together put their receipts into consecutive slots from 0, and recovery follows these up
// to the first gap. The sender's repetitions of later messages are accepted again.

const (
	// The name of a receipt is that of its sender's state, with the slot plus 1 from slotShift on.
	// Queue IDs are counted from 1, and stay below that.
	slotShift = 40
	maxSlots  = 1<<(sequenceShift-slotShift) - 1
)

// receipts tracks the writes for one run of a sender. The runner and the log share it.
type receipts struct {
	mu        sync.Mutex
	settled   uint64 // highest number of the writes that are done, as of when none was postponed
	done      uint64 // the same as of now
	postponed int    // refused writes that are repeated; they count as writing and keep their slots
	unstored  uint64 // as origin.unstored, but without the delay of the runner's inbox
	writing   int    // writes that are claimed and not done
	slot      int    // of the latest write
	slots     int    // how many may be stored
	serial    uint64 // of the latest write
}

// newReceipts starts at a random serial number, so that no older receipt continues a new one.
func newReceipts(settled uint64) *receipts {
	return &receipts{settled: settled, serial: rand.Uint64() >> 9}
}

func receiptDesc(sender uint64, slot int) block.Desc {
	return originDesc(sender | uint64(slot+1)<<slotShift)
}

// originOp stands for the numbers of a publication among the ops that are stored with its messages.
type originOp struct {
	q         *Queue
	o         *origin
	receipts  *receipts
	sender    uint64
	run       uint64
	taken     uint64 // the publication's last number
	covers    uint64 // the number to store
	before    uint64 // the number to store with a part of the publication that is not its last
	unstored  uint64
	counted   bool // in receipts.writing
	postponed bool // in receipts.postponed
}

// note returns the op that stores o as it is now.
func (og *origins) note(sender uint64, o *origin, before uint64) *block.Op {
	if o.receipts == nil {
		o.receipts = newReceipts(0)
	}
	covers := o.storable()
	return (&originOp{q: og.q, o: o, receipts: o.receipts, sender: sender, run: o.run, taken: o.taken,
		covers: covers, before: min(before, covers), unstored: o.unstored}).op()
}

func (n *originOp) op() *block.Op {
	return &block.Op{Kind: block.OpState, Queue: n.q.opts.LogID, Desc: originDesc(n.sender), Owner: n}
}

// earlierPart returns the Source for a part of a publication whose last part gets source.
func earlierPart(source []*block.Op) (list []*block.Op) {
	for _, op := range source {
		if n, ok := op.Owner.(*originOp); ok {
			part := *n
			part.covers = n.before
			list = append(list, part.op())
		}
	}
	return list
}

// claimNumbers completes the ops that are stored with one write. It keeps the last note of each
// sender, and adds its receipt.
func claimNumbers(with []*block.Op) []*block.Op {
	var last map[*receipts]*originOp
	for _, op := range with {
		if n, ok := op.Owner.(*originOp); ok {
			if last == nil {
				last = make(map[*receipts]*originOp, 1)
			}
			last[n.receipts] = n
		}
	}
	if last == nil {
		return with
	}
	list := make([]*block.Op, 0, len(with)+len(last))
	for _, op := range with {
		if n, ok := op.Owner.(*originOp); !ok {
			list = append(list, op)
		} else if last[n.receipts] == n {
			list = append(list, op, n.claim(op))
		}
	}
	return list
}

// claim fills in op, and returns the receipt.
func (n *originOp) claim(op *block.Op) *block.Op {
	r := n.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slot = min(r.slot+1, maxSlots-1); r.writing == 0 {
		r.slot = 0
	}
	r.writing, r.serial, r.slots, n.counted = r.writing+1, r.serial+1, max(r.slots, r.slot+1), true
	r.unstored = max(r.unstored, n.unstored)
	op.Records = encodeOrigin(n.run, r.settled, r.unstored)
	return &block.Op{Kind: block.OpState, Queue: op.Queue, Desc: receiptDesc(n.sender, r.slot), Records: encodeOrigin(n.run, n.covers, r.serial)}
}

// postponeNumbers notes that a write that claimNumbers has completed will be repeated as it is.
func postponeNumbers(with []*block.Op) {
	for _, op := range with {
		if n, ok := op.Owner.(*originOp); ok {
			r := n.receipts
			r.mu.Lock()
			r.postponed, n.postponed = r.postponed+1, true
			r.mu.Unlock()
		}
	}
}

// postpones reports whether a write waits to be repeated. r may be nil.
func (r *receipts) postpones() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.postponed > 0
}

// settleNumbers notes the outcome of a write that claimNumbers has completed.
func settleNumbers(with []*block.Op, err error) {
	for _, op := range with {
		if n, ok := op.Owner.(*originOp); ok && n.counted {
			if err != nil {
				n.Done(op, err)
			}
			r := n.receipts
			r.mu.Lock()
			if r.writing, r.done = r.writing-1, max(r.done, n.covers); n.postponed {
				r.postponed--
			}
			if r.postponed == 0 {
				r.settled = max(r.settled, r.done)
			}
			r.mu.Unlock()
		}
	}
}

// Claim implements block.OpOwner.
func (n *originOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. It is called only if the write failed.
func (n *originOp) Done(*block.Op, error) {
	r := n.receipts
	r.mu.Lock()
	r.unstored = max(r.unstored, n.taken)
	r.mu.Unlock()
	n.q.post(&item{fn: func() {
		if n.o.run == n.run {
			n.o.unstored = max(n.o.unstored, n.taken)
		}
	}})
}

// loneNote owns the write of a note without messages.
type loneNote struct{ *originOp }

// Claim implements block.OpOwner.
func (n loneNote) Claim(op *block.Op) bool {
	op.With = []*block.Op{n.claim(op)}
	return true
}

// Done implements block.OpOwner. A failure loses no message.
func (n loneNote) Done(*block.Op, error) { settleNumbers([]*block.Op{n.op()}, nil) }

// stored returns the names of all states that o may have in the log.
func (o *origin) stored(sender uint64) []block.Desc {
	list := []block.Desc{originDesc(sender)}
	if r := o.receipts; r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		for slot := range r.slots {
			list = append(list, receiptDesc(sender, slot))
		}
	}
	return list
}

func encodeOrigin(numbers ...uint64) []byte {
	value := make([]byte, 0, originLen+1)
	for _, n := range numbers {
		value = binary.LittleEndian.AppendUint64(value, n)
	}
	return value[:originLen]
}

// recover loads the stored origins and their receipts.
func (og *origins) recover(states []block.State) {
	states = slices.DeleteFunc(slices.Clone(states), func(s block.State) bool { return !isOrigin(s) })
	slices.SortFunc(states, func(a, b block.State) int { return cmp.Compare(a.Desc.Base, b.Desc.Base) })
	type link struct {
		slot   int
		serial uint64
	}
	next := map[uint64]link{} // by sender: the receipt that continues those so far
	for _, s := range states {
		value := append(slices.Clip(s.Value), 0)
		number := func(i int) uint64 { return binary.LittleEndian.Uint64(value[8*i:]) }
		name := s.Desc.Base &^ block.OriginState
		if name&block.PublisherState != 0 || name>>slotShift == 0 {
			og.add(name, &origin{run: number(0), taken: number(1), unstored: number(2), receipts: newReceipts(number(1))})
			continue
		}
		sender, is := name&(1<<slotShift-1), link{int(name>>slotShift) - 1, number(2)}
		o := og.known[sender]
		if o == nil {
			continue
		}
		if o.receipts.slots = is.slot + 1; number(0) == o.run && (is.slot == 0 || is == next[sender]) {
			o.taken, next[sender] = max(o.taken, number(1)), link{is.slot + 1, is.serial + 1}
			o.receipts.settled = o.taken
		}
	}
}
