package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// damageMessage is logged for a loadJob with damage. The runbook quotes it.
const damageMessage = "a stored block is damaged, messages may be lost"

// loadJob reads one block into memory. The runner creates it, and another goroutine runs it:
// that of the pager, or the user of a blockReader.
type loadJob struct {
	blk    *memBlock // only for the runner
	packed []byte
	spill  *block.Desc
	parts  []loadPart // by position
	count  uint32
	size   int
	// gone has the records that the log need not have. The result has blanks for those that it lacks.
	gone bitset

	buf []byte
	// lost lists the damaged records as pairs of first and last index. buf holds filler of the same
	// total length in their place. damage is the cause.
	lost   [][2]uint32
	damage error
	blanks []uint32 // the lost records for which the log had a blank
	// spillLost means that the spilled copy is damaged and the segments were read instead.
	spillLost bool
	err       error // the log cannot be read now; nothing else is set
	last      bool  // the goroutine ends with this job
}

// loadPart is a stored run of records: n records from index first on, at byte position pos.
type loadPart struct {
	desc     block.Desc
	first, n uint32
	pos      int
}

func newLoadJob(b *memBlock) *loadJob {
	j := &loadJob{blk: b, packed: b.packed, count: b.count, size: b.size, parts: b.foldedParts()}
	if b.ackedN > 0 {
		j.gone = b.forgettable(0, b.count)
	}
	if b.spill != nil {
		j.spill = &b.spill.desc
	}
	for _, s := range b.segs {
		if s.stored {
			j.parts = append(j.parts, loadPart{desc: s.desc, first: s.first, n: s.n, pos: s.pos})
		}
	}
	return j
}

// outdated reports whether the queue itself may have removed what j did not find of b.
func (j *loadJob) outdated(b *memBlock) bool {
	settled := slices.ContainsFunc(j.blanks, func(i uint32) bool { return !b.keeps(i) })
	return settled || !slices.Equal(newLoadJob(b).parts, j.parts)
}

// errBlank means that damage has taken the bitmap of a block, or that the job is outdated.
var errBlank = fmt.Errorf("%w: messages were settled before, and are no longer stored", block.ErrCorrupt)

// run reads the block. It never passes a blank off as a message.
func (j *loadJob) run(log block.Log, queue uint64) {
	j.gather(log, queue)
	for i, pos := uint32(0), 0; i < j.count && pos < len(j.buf); i++ {
		if block.IsBlank(j.buf[pos:]) && !j.gone.has(i) {
			j.blanks, j.lost = append(j.blanks, i), append(j.lost, [2]uint32{i, i})
		}
		pos += block.RecordLen(j.buf[pos:])
	}
	if j.blanks != nil {
		j.damage = errors.Join(j.damage, errBlank)
		slices.SortFunc(j.lost, func(a, b [2]uint32) int { return int(a[0]) - int(b[0]) })
	}
}

// gather puts the block together from its stored forms.
func (j *loadJob) gather(log block.Log, queue uint64) {
	if j.packed != nil {
		j.buf = block.Unpack(j.packed, j.size)
		return
	}
	if j.spill != nil {
		j.buf, j.err = read(log, queue, *j.spill)
		if j.err == nil || !errors.Is(j.err, block.ErrCorrupt) {
			return
		}
		j.spillLost, j.damage, j.err = true, j.err, nil
	}
	var next loadPart // where the part that is missing begins
	for _, p := range j.parts {
		records, err := read(log, queue, p.desc)
		switch {
		case err == nil && len(j.parts) == 1 && p.n == j.count:
			j.buf = records
			return
		case err == nil:
			j.fill(next, p.first, p.pos)
			j.place(p.pos, records)
			next = loadPart{first: p.first + p.n, pos: p.pos + int(p.desc.Size)}
		case errors.Is(err, block.ErrCorrupt):
			j.damage = errors.Join(j.damage, err)
		default:
			*j = loadJob{blk: j.blk, err: err}
			return
		}
	}
	j.fill(next, j.count, j.size)
	if j.buf == nil && j.count > 0 { // nothing is left of it
		j.lost = [][2]uint32{{0, j.count - 1}}
	}
}

// read loads one stored block and compares its length with its description.
func read(log block.Log, queue uint64, d block.Desc) ([]byte, error) {
	records, err := log.Load(queue, d)
	if err == nil && len(records) != int(d.Size) {
		err = fmt.Errorf("%w: %d bytes at offset %d, want %d", block.ErrCorrupt, len(records), d.Base, d.Size)
	}
	return records, err
}

func (j *loadJob) place(pos int, records []byte) {
	if j.buf == nil {
		j.buf = make([]byte, j.size)
	}
	copy(j.buf[pos:], records)
}

// fill records the range between from and index end, at byte position pos, as lost unless it is gone.
// It writes empty records there so that later ones can still be found. If all records are lost, buf
// stays nil.
func (j *loadJob) fill(from loadPart, end uint32, pos int) {
	n, size := int(end-from.first), pos-from.pos
	if n == 0 {
		return
	}
	if j.gone.countRange(from.first, end-1) == uint32(n) && size >= n*block.PrefixLen {
		blanks := filling(n, size)
		block.Settled(j.gone).Part(from.first, uint32(n)).Blank(blanks)
		j.place(from.pos, blanks)
		return
	}
	j.lost = append(j.lost, [2]uint32{from.first, end - 1})
	if n == int(j.count) || size < n*block.PrefixLen {
		return
	}
	j.place(from.pos, filling(n, size))
}

// filling returns n empty records with a total of size bytes.
func filling(n, size int) []byte {
	b := make([]byte, size)
	for i := range n {
		length := block.PrefixLen
		if i == n-1 {
			length = size - i*block.PrefixLen
		}
		binary.LittleEndian.PutUint32(b[i*block.PrefixLen:], uint32(length))
	}
	return b
}
