package undo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Selection chooses kept messages.
type Selection struct {
	Reasons      []string
	Since, Until time.Time // inclusive; zero for no bound
	Match        func(*block.Record) bool
	// Doubt, if set, is told why the result of a restore may lack messages, or have some twice.
	Doubt func(why string)
}

func (s *Selection) doubt(format string, args ...any) {
	if s.Doubt != nil {
		s.Doubt(fmt.Sprintf(format, args...))
	}
}

// Deliver passes a batch, which was kept for one of Reasons, to a queue. It may change the records. It
// returns which of them the queue has confirmed, also with an error. The others stay in their bin.
type Deliver func(reason string, list []block.Record) (confirmed []bool, _ error)

// A batch ends at about one of these sizes.
const batchBytes, batchMessages = 4 << 20, 4096

// cursor reads one bin, up to where it ended when the restore began.
type cursor struct {
	bin
	page      []byte // encoded records from next on
	runs      []stream.Run
	next, end uint64
	done      []queue.Range // restored earlier
	gapless   bool          // all before next has been restored, so that the bin can be trimmed
	read      bool          // a read has returned messages; until then, another restore may have trimmed the bin
	missed    uint64        // offsets that were damaged, or erased since that read
}

// Restore passes the selected messages to deliver, in the order in which they were stored. It records
// what each call has confirmed before the next, so an interruption repeats at most one batch.
// Only one call for a name runs in the cluster at a time.
func (b *Bins) Restore(ctx context.Context, n Name, s Selection, deliver Deliver) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cursors, err := b.open(ctx, n, s) // first, to leave out what another restore brings back and the queue loses again
	all := binsIn(b.opts.State(), n.is)
	oldest := slices.IndexFunc(all, bin.holdsMessages)
	if len(cursors) == 0 || oldest < 0 {
		return err
	}
	claim, err := b.claim(ctx, all[oldest].def)
	if err != nil {
		return err
	}
	defer claim.release()
	if err := b.opts.CatchUp(ctx); err != nil { // the last holder may have created the stream of restored offsets
		return err
	}
	if claim.abandoned {
		s.doubt("an earlier restore was cut off on its node, so up to %d messages may be in the queue twice", batchMessages)
	}
	err = b.merge(ctx, slices.Clone(cursors), s, func(reason string, list []block.Record) ([]bool, error) {
		if err := claim.renew(ctx); err != nil {
			return nil, err
		}
		return deliver(reason, list)
	})
	for _, c := range cursors {
		if c.missed > 0 {
			s.doubt("up to %d kept messages (%s) were damaged, or erased before the restore reached them", c.missed, c.kind)
		}
	}
	return err
}

// Preview is Restore for a deliver that confirms nothing. It may run beside a restore.
func (b *Bins) Preview(ctx context.Context, n Name, s Selection, deliver Deliver) error {
	cursors, err := b.open(ctx, n, s)
	if err != nil {
		return err
	}
	return b.merge(ctx, cursors, s, deliver)
}

// merge delivers the messages of all cursors by their times.
func (b *Bins) merge(ctx context.Context, cursors []*cursor, s Selection, deliver Deliver) (err error) {
	for _, c := range cursors {
		if c.done, err = b.restoredIn(ctx, c.bin); err != nil {
			return err
		}
	}
	for err == nil {
		for _, c := range cursors {
			if err := b.fill(ctx, c); err != nil {
				return err
			}
		}
		cursors = slices.DeleteFunc(cursors, func(c *cursor) bool { return c.next >= c.end })
		if len(cursors) == 0 {
			break
		}
		slices.SortStableFunc(cursors, func(x, y *cursor) int { return cmp.Compare(block.ArrivedOf(x.page), block.ArrivedOf(y.page)) })
		until := int64(math.MaxInt64)
		if len(cursors) > 1 {
			until = block.ArrivedOf(cursors[1].page)
		}
		err = b.restoreBatch(ctx, cursors[0], until, s, deliver)
	}
	return err
}

func (b *Bins) open(ctx context.Context, n Name, s Selection) (list []*cursor, _ error) {
	if err := b.opts.CatchUp(ctx); err != nil { // another node may just have created a bin
		return nil, err
	}
	for _, v := range binsIn(b.opts.State(), n.is) {
		if !slices.Contains(s.Reasons, v.kind) {
			continue
		}
		a, err := b.locate(ctx, v, s.Since)
		c := &cursor{bin: v, next: a.Offset, end: a.Stats.Next, gapless: a.Offset == a.Stats.First}
		if err == nil && !s.Until.IsZero() {
			a, err = b.locate(ctx, v, s.Until.Add(time.Millisecond))
			c.end = a.Offset
		}
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	return list, nil
}

// fill reads until c has a page or is at its end.
func (b *Bins) fill(ctx context.Context, c *cursor) error {
	for len(c.page) == 0 && c.next < c.end {
		if len(c.runs) > 0 {
			c.skipTo(c.runs[0].First, c.read)
			c.page, c.runs, c.read = c.runs[0].Records, c.runs[1:], true
			continue
		}
		a, err := b.readFrom(c.Name, b.caller(ctx, c.def), c.next)
		if err != nil {
			return err
		}
		c.runs = a.Runs
		if a.Damage != nil {
			c.skipTo(a.Offset, true)
		} else if len(a.Runs) == 0 { // the rest has been erased
			c.skipTo(c.end, c.read)
		}
	}
	return nil
}

// skipTo moves c past offsets that cannot be read.
func (c *cursor) skipTo(offset uint64, missed bool) {
	if last := min(offset, c.end); missed && last > c.next {
		c.missed += last - c.next
	}
	c.next = offset
}

// call asks a stream.
type call = func(stream.Request) (stream.Response, error)

func (b *Bins) caller(ctx context.Context, q *meta.Queue) call {
	return func(r stream.Request) (stream.Response, error) { return b.store.Call(ctx, q, r) }
}

func atOffset(offset uint64) queue.Position {
	return queue.Position{Kind: queue.AtOffset, Offset: offset}
}

// readFrom reads the next messages of a name. At damage that cannot be repaired it records a gap, and
// returns only the Offset behind that.
func (b *Bins) readFrom(n Name, from call, offset uint64) (stream.Response, error) {
	a, err := from(stream.Request{Op: stream.OpRead, From: atOffset(offset), Packed: true})
	if d := a.Damage; d != nil && d.Next > offset && (d.Everywhere || !d.Repairable) {
		b.miss(n, int(d.Next-offset), "they were damaged")
		a.Offset, err = d.Next, nil
	}
	return a, err
}

// restoreBatch delivers the next messages of c that were stored up to a time.
func (b *Bins) restoreBatch(ctx context.Context, c *cursor, until int64, s Selection, deliver Deliver) error {
	var batch []block.Record
	var offsets []uint64
	var times []int64
	var r block.Record
	delayed := c.Kind() == KindExchange && !c.unroutable()
	for size := 0; c.next < c.end && block.ArrivedOf(c.page) <= until && size < batchBytes && len(batch) < batchMessages; {
		n, err := block.Parse(c.page, nil, &r)
		if err == nil && delayed {
			err = unpackDue(&r)
		}
		if err != nil {
			return err
		}
		for len(c.done) > 0 && c.done[0].Last < c.next {
			c.done = c.done[1:]
		}
		switch {
		case len(c.done) > 0 && c.done[0].First <= c.next:
		case s.Match(&r):
			batch, offsets, times = append(batch, r), append(offsets, c.next), append(times, r.Arrived)
		default:
			c.gapless = false
		}
		c.page, c.next, size = c.page[n:], c.next+1, size+n
		if err := b.fill(ctx, c); err != nil {
			return err
		}
	}
	confirmed, err := deliver(c.kind, batch)
	var done []queue.Range
	byTime := map[int64]uint64{}
	for i, offset := range offsets {
		switch n := len(done); {
		case i >= len(confirmed) || !confirmed[i]:
			c.gapless = false
			continue
		case n > 0 && done[n-1].Last+1 == offset:
			done[n-1].Last++
		default:
			done = append(done, queue.Range{First: offset, Last: offset})
		}
		byTime[times[i]]++
	}
	for _, t := range slices.Sorted(maps.Keys(byTime)) {
		b.opts.OnRestored(c.Name, c.kind, time.UnixMilli(t), byTime[t])
	}
	return cmp.Or(b.settle(c, done), err, ctx.Err())
}

// settle keeps restored messages from being restored again, even if the caller has left.
func (b *Bins) settle(c *cursor, done []queue.Range) error {
	if len(done) == 0 {
		return nil
	}
	for _, r := range done {
		b.restored.Add(r.Last - r.First + 1)
	}
	ctx, cancel := context.WithTimeout(b.opts.Tasks.Staying(), stepTime)
	defer cancel()
	if err := persist(ctx, func(ctx context.Context) error {
		if !c.gapless {
			return b.noteRestored(ctx, c.bin, done)
		}
		_, err := b.store.Call(ctx, c.def, stream.Request{Op: stream.OpTrim, From: atOffset(c.next)})
		return err
	}); err != nil {
		return fmt.Errorf("the last batch is restored, but another run may repeat it: %w", err)
	}
	return nil
}
