package undo

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/tasks"
)

// An unroutable message has no queue that could hold it, and its publisher must not wait. So the node
// that has received it holds it in memory, in the buffer of its exchange, until the bin has it.

const (
	// bufferCost is about what a buffer and its goroutine take beside the messages, in bytes.
	bufferCost = 16 << 10

	// batchPause lets messages grow to a batch. A flood must not fill its buffer meanwhile.
	batchPause = 25 * time.Millisecond

	tooFast = "they came faster than they could be stored"
)

var errNoVHost = errors.New("the vhost was deleted")

// unroutableBuffers holds the unroutable messages of a node.
type unroutableBuffers struct {
	tally *budget.Tally // of bytes

	mu      sync.Mutex // guards the rest, and all that changes in a buffer
	byName  map[bufferName]*unroutableBuffer
	bytes   int64
	byVHost map[meta.VHostIdentity]int64
}

type bufferName struct {
	vhost    meta.VHostIdentity
	exchange string
}

// unroutableBuffer exists while it has messages. One goroutine stores them, so they stay in order.
type unroutableBuffer struct {
	bufferName
	name    Name
	age     time.Duration
	bytes   int64
	batches []*unroutableBatch // oldest first
	refused int                // messages that found no room, and are in no Gap yet
}

// unroutableBatch is stored as a whole.
type unroutableBatch struct {
	blocks   []block.Block
	messages int
	bytes    int64
	began    time.Time
	run      uint64 // numbers it for the bin, which so takes it once; 0 while it may grow
}

// UnroutableOf returns the name under which an exchange keeps its unroutable messages.
func UnroutableOf(vhost meta.VHostIdentity, exchange string) Name {
	return NameFor(vhost, KindExchange, cmp.Or(exchange, losses.DefaultExchange))
}

// KeepUnroutable keeps a copy of r for age, or records a Gap. It does not block.
func (b *Bins) KeepUnroutable(vhost meta.VHostIdentity, exchange string, age time.Duration, r block.Record) {
	r.Flags = block.Persistent
	t, opened := b.unroutableBuffers.add(bufferName{vhost, exchange}, age, &r, b.opts.UnroutableBytes())
	if t == nil {
		b.miss(UnroutableOf(vhost, exchange), 1, tooFast)
	} else if opened {
		b.opts.Tasks.Spawn(func() { b.empty(t) })
	}
}

// add returns nil if there is no room even for the buffer.
func (all *unroutableBuffers) add(name bufferName, age time.Duration, r *block.Record, limit int64) (t *unroutableBuffer, opened bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	// What a vhost and an exchange hold counts against them once more each. So a flood always leaves
	// room for the others: one exchange gets a third, and one vhost half.
	used := all.bytes + all.byVHost[name.vhost]
	t = all.byName[name]
	switch {
	case t == nil && used >= limit:
		return nil, false
	case t == nil:
		t, opened = all.open(name), true
	case used+t.bytes >= limit:
		t.refused++
		return t, false
	}
	t.age = age
	all.charge(t, t.append(r))
	return t, opened
}

func (all *unroutableBuffers) open(name bufferName) *unroutableBuffer {
	if all.byName == nil {
		all.byName, all.byVHost = map[bufferName]*unroutableBuffer{}, map[meta.VHostIdentity]int64{}
	}
	t := &unroutableBuffer{bufferName: name, name: UnroutableOf(name.vhost, name.exchange)}
	all.byName[name] = t
	all.charge(t, bufferCost)
	return t
}

func (all *unroutableBuffers) charge(t *unroutableBuffer, bytes int64) {
	t.bytes += bytes
	all.bytes += bytes
	all.tally.Set(all.bytes)
	all.byVHost[t.vhost] += bytes
	if all.byVHost[t.vhost] == 0 {
		delete(all.byVHost, t.vhost)
	}
}

// append copies r, and returns its size.
func (t *unroutableBuffer) append(r *block.Record) int64 {
	if n := len(t.batches); n == 0 || t.batches[n-1].run != 0 || t.batches[n-1].bytes >= batchBytes {
		t.batches = append(t.batches, &unroutableBatch{began: time.Now()})
	}
	batch := t.batches[len(t.batches)-1]
	if n := len(batch.blocks); n == 0 || !batch.blocks[n-1].Fits(r) {
		batch.blocks = append(batch.blocks, block.Block{})
	}
	if len(r.Body) >= block.LargeBody { // a block does not copy it
		r.Body = slices.Clone(r.Body)
	}
	batch.blocks[len(batch.blocks)-1].Append(r)
	batch.messages++
	batch.bytes += int64(r.Len())
	return int64(r.Len())
}

// seal closes the oldest batch of t, and returns it with the age to keep it for.
func (all *unroutableBuffers) seal(t *unroutableBuffer) (_ *unroutableBatch, age time.Duration) {
	all.mu.Lock()
	defer all.mu.Unlock()
	t.batches[0].run = rand.Uint64() | 1 // see queue.OnlyRun
	return t.batches[0], t.age
}

// release forgets the oldest batch of t, and t itself if no batches are left.
func (all *unroutableBuffers) release(t *unroutableBuffer) (left int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.charge(t, -t.batches[0].bytes)
	t.batches = slices.Delete(t.batches, 0, 1)
	if len(t.batches) == 0 {
		all.charge(t, -bufferCost)
		delete(all.byName, t.bufferName)
	}
	return len(t.batches)
}

func (all *unroutableBuffers) takeRefused(t *unroutableBuffer) (n int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	n, t.refused = t.refused, 0
	return n
}

// waiting is Bins.Waiting for the buffers.
func (all *unroutableBuffers) waiting(match func(Name) bool, until time.Time) (list []Entry) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, t := range all.byName {
		e := Entry{Name: t.name, Reason: Unroutable}
		for _, batch := range t.batches {
			if !batch.began.After(until) {
				e.Messages += uint64(batch.messages)
			}
		}
		if e.Messages > 0 && match(t.name) {
			list = append(list, e)
		}
	}
	return list
}

// empty stores the batches of t until none is left.
func (b *Bins) empty(t *unroutableBuffer) {
	for left := 1; left > 0; left = b.unroutableBuffers.release(t) {
		if left == 1 {
			tasks.Sleep(b.opts.Tasks.Staying(), batchPause)
		}
		batch, age := b.unroutableBuffers.seal(t)
		if err := b.insistOn(t, batch, age); err != nil {
			b.miss(t.name, batch.messages, err.Error())
			continue
		}
		b.kept.Add(uint64(batch.messages))
		b.keptUnroutable.Add(uint64(batch.messages))
	}
	b.miss(t.name, b.unroutableBuffers.takeRefused(t), tooFast)
}

// insistOn tries to store a batch for as long as it is to be kept. An error is the cause of a Gap.
func (b *Bins) insistOn(t *unroutableBuffer, batch *unroutableBatch, age time.Duration) error {
	staying := b.opts.Tasks.Staying()
	for backoff := (tasks.Backoff{Last: time.Second}); b.opts.State().HasVHost(t.vhost); {
		ctx, cancel := context.WithTimeout(staying, stepTime)
		err := b.storeUnroutable(ctx, t.name, batch, age)
		cancel()
		cause := tooFast
		if errors.Is(err, errNoRoom) {
			cause = diskShort
		}
		b.miss(t.name, b.unroutableBuffers.takeRefused(t), cause)
		if err == nil || time.Since(batch.began) > age {
			return err
		}
		if !backoff.Wait(staying) {
			return errors.New("their node has stopped")
		}
	}
	return errNoVHost
}

func (b *Bins) storeUnroutable(ctx context.Context, n Name, batch *unroutableBatch, age time.Duration) error {
	if b.ShortForUnroutable() {
		return errNoRoom
	}
	isNew := b.opts.State().RecordStream(n.stream(Unroutable)) == nil
	if isNew && b.opts.HasRoom != nil && !b.opts.HasRoom(n.VHost.Name) {
		return errPostponed
	}
	to, err := b.ensure(ctx, n, Unroutable, age)
	if err != nil {
		return err
	}
	// No queue sends to this bin, so a node can number its batches like one.
	origin := queue.Origin{Queue: uint64(crc32.ChecksumIEEE([]byte(b.opts.NodeID))), Run: batch.run, First: 1, Open: 1}
	var list []*queue.Publication
	for i := range batch.blocks {
		list = append(list, &queue.Publication{Block: batch.blocks[i].Copy(), SenderRetains: true, Origin: new(origin)})
		origin.First += uint64(batch.blocks[i].Count)
	}
	return b.store.Publish(ctx, to, list...)
}

// KeptUnroutable returns how many of the messages that this node has stored were unroutable.
func (b *Bins) KeptUnroutable() uint64 { return b.keptUnroutable.Load() }

// Finish gives a stopping node some time to store its unroutable messages.
func (b *Bins) Finish(ctx context.Context) {
	began, limit := time.Now(), 5*time.Second
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/5)
	}
	for len(b.unroutableBuffers.waiting(anyName, began)) > 0 && time.Since(began) < limit {
		if !tasks.Sleep(b.opts.Tasks.Staying(), batchPause) {
			return
		}
	}
}
