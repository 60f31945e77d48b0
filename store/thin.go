package store

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
)

// Thinning
//
// One old message keeps its block, with up to a thousand settled ones. So the janitor writes such a
// block again under the same key, with blanks for the settled records. That write follows the bitmap in
// the order of transactions, so a power cut never leaves the blanks without it.

const (
	// thinEvery is the number of ticks in a round. A block is thinned when none of its records was
	// settled for a whole round; until then it will probably be deleted.
	thinEvery = 5
	// A block is thinned if that frees minThinned bytes, and 1/thinShare of what must be written.
	minThinned = 512
	thinShare  = 5
)

// sparseBlock is a stored block with settled records. Another bitmap makes another sparseBlock.
type sparseBlock struct {
	queue   uint64
	desc    block.Desc
	settled block.Settled
	rounds  int // that have begun since; only the janitor uses it
}

func (b *sparseBlock) id() blockID { return blockID{b.queue, b.desc.Base} }

// newSparseBlock returns nil for a block that cannot be thinned.
func newSparseBlock(queue uint64, d block.Desc, settled block.Settled) *sparseBlock {
	if d.Size < minThinned || d.Size > maxLeanBytes {
		return nil
	}
	return &sparseBlock{queue: queue, desc: d, settled: slices.Clone(settled[:min(len(settled), int(d.Count+63)/64)])}
}

// sparseBlocks holds the latest committed bitmaps. A block leaves when its owner deletes it or writes
// it again. It is safe for concurrent use.
type sparseBlocks struct {
	mu   sync.Mutex
	byID map[blockID]*sparseBlock
}

// Settled implements block.LeanLog.
func (s *Store) Settled(queue uint64, d block.Desc, settled block.Settled) {
	s.sparse.add(newSparseBlock(queue, d, settled))
}

// add ignores nil.
func (t *sparseBlocks) add(b *sparseBlock) {
	if b == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID == nil {
		t.byID = map[blockID]*sparseBlock{}
	}
	if old := t.byID[b.id()]; old == nil || old.desc != b.desc || !slices.Equal(old.settled, b.settled) {
		t.byID[b.id()] = b
	}
}

// remove forgets a block. If only is not nil, it does so only if that is still current.
func (t *sparseBlocks) remove(id blockID, only *sparseBlock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if only == nil || t.byID[id] == only {
		delete(t.byID, id)
	}
}

func (t *sparseBlocks) current(b *sparseBlock) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[b.id()] == b
}

// nextRound returns the blocks that have just rested for a whole round.
func (t *sparseBlocks) nextRound() (due []*sparseBlock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.byID {
		b.rounds++
		if b.rounds == 2 && b.settled.Count(b.desc.Count) > 0 {
			due = append(due, b)
		}
	}
	if len(t.byID) == 0 {
		t.byID = nil // a map never shrinks
	}
	return due
}

// forgetSettled precedes each change of a block by its owner.
func (c *committer) forgetSettled(queue uint64, d block.Desc) {
	if id := (blockID{queue, d.Base}); !d.Spill && d.Size >= minThinned {
		delete(c.settled, id)
		c.s.sparse.remove(id, nil)
	}
}

// thinner is the janitor's state for thinning.
type thinner struct {
	s     *Store
	ticks int            // since the round began
	due   []*sparseBlock // the rest of the round
}

// step thins the next blocks. Like moving, that may use the space below the floor.
func (t *thinner) step() (err error) {
	t.ticks++
	if len(t.due) == 0 && t.ticks >= thinEvery && t.s.Lean() {
		t.due, t.ticks = t.s.sparse.nextRound(), 0
		slices.SortFunc(t.due, func(a, b *sparseBlock) int { return compareIDs(a.id(), b.id()) })
	}
	for began := time.Now(); err == nil && len(t.due) > 0 && t.s.hasTime(began) && t.s.moveRoom() > maxLeanBytes; {
		err = t.thinSome()
	}
	return err
}

// thinning owns an opThin.
type thinning struct {
	rawDelete
	blocks  []*sparseBlock
	records [][]byte // of each block, with the new blanks
}

// thinSome reads about moveBytes of the due blocks, and writes those that shrink enough. A block that
// cannot be read or written now is due again later.
func (t *thinner) thinSome() (failed error) {
	s, op := t.s, &thinning{rawDelete: rawDelete{done: make(chan error, 1)}}
	for read := 0; len(t.due) > 0 && read < moveBytes; t.due = t.due[1:] {
		b := t.due[0]
		if !s.sparse.current(b) {
			continue
		}
		read += int(b.desc.Size)
		records, err := s.readRecords(b.queue, b.desc)
		switch {
		case diskread.Failed(err) || errors.Is(err, errMending):
			b.rounds, failed = 0, err
		case errors.Is(err, errNotStored):
			s.sparse.remove(b.id(), b)
		case err == nil: // Load and Scrub report damage
			if freed, left := b.settled.Blank(records); freed >= max(minThinned, left/thinShare) {
				op.blocks, op.records = append(op.blocks, b), append(op.records, records)
			}
		}
	}
	if len(op.blocks) == 0 {
		return failed
	}
	s.Submit(&block.Op{Kind: opThin, Owner: op})
	if err := <-op.done; err != nil {
		for _, b := range op.blocks {
			b.rounds = 0
		}
		return err
	}
	return failed
}

// thin writes the blocks of op that have not changed since the janitor read them.
func (c *committer) thin(op *thinning) error {
	if err := c.flush(); err != nil { // for the bitmaps in the transaction
		return err
	}
	for i, b := range op.blocks {
		if !c.s.sparse.current(b) {
			continue
		}
		if value := c.leanValue(&block.Op{Queue: b.queue, Desc: b.desc, Records: op.records[i]}); value != nil {
			c.set(appendBlockKey(nil, 0, b.queue, b.desc), value)
			c.s.stats.thinned.Add(1)
		}
	}
	return nil
}
