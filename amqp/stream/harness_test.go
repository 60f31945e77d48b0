package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/internal/clock"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// memoryLog is a block.StreamLog for one stream. It commits on goroutines of its own, unless held.
type memoryLog struct {
	t       *testing.T
	turn    sync.Mutex // orders the calls of Done
	mu      sync.Mutex
	held    bool
	pending []*block.Op
	blocks  []block.StreamBlock
	bounds  block.StreamBounds
	states  map[uint64]block.State
	reads   int
	onRead  func() error
	seekErr error // of the seeks by time and size
}

func (l *memoryLog) with(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
}

func (l *memoryLog) Submit(op *block.Op) {
	l.with(func() {
		if l.pending = append(l.pending, op); !l.held {
			go l.finish(math.MaxInt, nil)
		}
	})
}

// finish applies the first n pending ops, and answers all with err.
func (l *memoryLog) finish(n int, err error) {
	l.turn.Lock()
	defer l.turn.Unlock()
	var ops []*block.Op
	l.with(func() { ops, l.pending, l.held = l.pending, nil, false })
	for i, op := range ops {
		if op.Owner != nil {
			op.Owner.Claim(op)
		}
		if i < n {
			l.with(func() { l.apply(op) })
		}
		if op.Owner != nil {
			op.Owner.Done(op, err)
		}
	}
}

func (l *memoryLog) apply(op *block.Op) {
	switch b := &l.bounds; op.Kind {
	case block.OpAppend:
		if op.Desc.Base != b.Next || op.Time < b.LastTime || op.Desc.Count == 0 {
			l.t.Errorf("block %+v of time %d follows %+v", op.Desc, op.Time, *b)
		}
		l.blocks = append(l.blocks, block.StreamBlock{First: b.Next, Count: op.Desc.Count, Time: op.Time, Records: slices.Concat(op.Records, op.Tail)})
		b.LastBlock, b.Next, b.LastTime = b.Next, b.Next+uint64(op.Desc.Count), op.Time
	case block.OpTrim:
		b.First = max(b.First, op.Desc.Base)
		b.Next, b.LastBlock, l.blocks = max(b.Next, b.First), max(b.LastBlock, b.First), l.from(b.First)
	case block.OpState:
		if len(op.Records) > 0 {
			l.states[op.Desc.Base] = block.State{Desc: op.Desc, Value: op.Records}
		}
		for _, d := range op.Remove {
			delete(l.states, d.Base)
		}
	}
	for _, with := range op.With {
		l.apply(with)
	}
}

func (l *memoryLog) from(offset uint64) []block.StreamBlock {
	list := l.blocks
	for len(list) > 0 && list[0].First+uint64(list[0].Count) <= offset {
		list = list[1:]
	}
	return list
}

func bytesOf(list []block.StreamBlock) (n int64) {
	for _, b := range list {
		n += int64(len(b.Records))
	}
	return n
}

func (l *memoryLog) DropQueue(uint64) {}

func (l *memoryLog) Recovered(uint64) (r *block.Recovered) {
	l.with(func() { r = &block.Recovered{States: slices.Collect(maps.Values(l.states))} })
	return r
}

func (l *memoryLog) StreamBounds(uint64) (b block.StreamBounds) {
	l.with(func() {
		if b = l.bounds; len(l.blocks) > 0 {
			b.FirstTime, b.Bytes = l.blocks[0].Time, bytesOf(l.blocks)
		}
	})
	return b
}

// ReadStream returns up to three blocks in a buffer, whose early reuse would corrupt deliveries.
func (l *memoryLog) ReadStream(_, from uint64, _ int, list []block.StreamBlock) ([]block.StreamBlock, *block.Buffer, error) {
	var onRead func() error
	l.with(func() {
		rest := l.from(from)
		list, onRead = append(list, rest[:min(3, len(rest))]...), l.onRead
		l.reads++
	})
	if onRead != nil {
		if err := onRead(); err != nil {
			return nil, nil, err
		}
	}
	buffer := block.NewBuffer(int(bytesOf(list)))
	free := buffer.Bytes()
	for i := range list {
		list[i].Records = append(free, list[i].Records...)
		free = list[i].Records[len(list[i].Records):]
	}
	return list, buffer, nil
}

func (l *memoryLog) seek(found func(rest []block.StreamBlock) bool) (p block.StreamPlace, err error) {
	l.with(func() {
		p.Offset, err = l.bounds.Next, l.seekErr
		for i := len(l.blocks) - 1; i >= 0 && found(l.blocks[i:]); i-- {
			p.Offset = max(l.blocks[i].First, l.bounds.First)
		}
	})
	return p, err
}

func (l *memoryLog) SeekOffset(_, offset uint64) (block.StreamPlace, error) {
	b := l.StreamBounds(0)
	return block.StreamPlace{Offset: min(max(offset, b.First), b.Next)}, nil
}

func (l *memoryLog) SeekTime(_ uint64, t int64) (block.StreamPlace, error) {
	return l.seek(func(rest []block.StreamBlock) bool { return rest[0].Time >= t })
}

func (l *memoryLog) SeekBytes(_ uint64, keep int64) (block.StreamPlace, error) {
	return l.seek(func(rest []block.StreamBlock) bool { return bytesOf(rest) <= keep })
}

// world is a stream in a synctest bubble, so its sleeps take no time.
type world struct {
	*Stream
	t      *testing.T
	log    *memoryLog
	memory *queue.Memory
}

func inWorld(t *testing.T, test func(w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newWorld(t)) })
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, log: &memoryLog{t: t, states: make(map[uint64]block.State)}, memory: queue.NewMemory(0, 0)}
	w.lead(0)
	w.Begin()
	t.Cleanup(func() { w.Stop() })
	return w
}

// lead starts an engine whose clock is off by skew.
func (w *world) lead(skew time.Duration) {
	system := new(clock.System)
	system.Turn(skew)
	w.Stream = New(Options{ID: 1, Name: "s", Log: w.log, Cache: NewCache(w.memory), Clock: clock.New(system)})
}

// failover commits n of the held ops without the engine's knowledge, and starts the next engine.
func (w *world) failover(n int, skew time.Duration) {
	w.log.finish(n, errors.New("deposed"))
	w.StepDown()
	synctest.Wait()
	w.lead(skew)
}

func (w *world) hold() { w.log.with(func() { w.log.held = true }) }

// pass advances the bubble's clock.
func pass(d time.Duration) {
	time.Sleep(d) // takes no real time
	synctest.Wait()
}

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	if g, x := fmt.Sprint(got), fmt.Sprint(want); g != x {
		w.t.Fatalf("%s: got %.400s, want %.400s", what, g, x)
	}
}

// call makes a request as another node does.
func (w *world) call(r Request) Response {
	w.t.Helper()
	a, err := w.try(r)
	w.equal("error", err, nil)
	return a
}

func (w *world) try(r Request) (Response, error) {
	return Ask(w, r)
}

// send publishes one block. The result tells its fate so far.
func (w *world) send(from *queue.Origin, records ...block.Record) func() string {
	done := make(chan struct{}, 1)
	p := &queue.Publication{Origin: from, Batch: &queue.Batch{Complete: func(*queue.Batch) { done <- struct{}{} }}}
	for _, r := range records {
		p.Block.Append(&r)
	}
	p.Batch.Add()
	w.Publish(p)
	return func() string {
		switch synctest.Wait(); {
		case len(done) == 0:
			return "waits"
		case len(p.Batch.Refused()) > 0:
			return fmt.Sprint("lost ", p.Batch.Lost())
		}
		return "confirmed"
	}
}

func (w *world) put(records ...block.Record) {
	w.t.Helper()
	w.equal("publication", w.send(nil, records...)(), "confirmed")
}

// plain returns a 0-9-1 message. A filter value follows the body after a slash.
func plain(message string) block.Record {
	var p wire.Properties
	body, value, filtered := strings.Cut(message, "/")
	if filtered {
		p.Headers = p.Headers.Set(FilterHeader, wire.String(value))
	}
	return block.Record{Properties: p.Append(nil), Body: []byte(body)}
}

// packed returns a record whose entries are written as for plain. A plus joins a sub-batch.
func packed(reference string, id uint64, entries ...string) block.Record {
	k, be := Packer{Reference: reference}, binary.BigEndian
	for i, text := range entries {
		e := Entry{ID: id + uint64(i)}
		text, value, filtered := strings.Cut(text, "/")
		if filtered {
			e.Filter = []byte(value)
		}
		bodies := strings.Split(text, "+")
		for _, body := range bodies {
			m := wire10.AppendData(nil, []byte(body))
			e.Wire = append(be.AppendUint32(e.Wire, uint32(len(m))), m...)
		}
		if size := uint32(len(e.Wire)); len(bodies) > 1 {
			e.Wire = append(be.AppendUint32(be.AppendUint32(be.AppendUint16([]byte{0x80}, uint16(len(bodies))), size), size), e.Wire...)
		}
		k.Add(e)
	}
	return k.Record()
}

// client is a consumer that keeps its pieces, and looks into them only when asked.
type client struct {
	queue.Consumer
	w *world

	mu     sync.Mutex
	credit int
	pieces []queue.Piece
	events []string
}

var fromFirst = queue.Position{Kind: queue.AtFirst}

func at(offset uint64) queue.Position { return queue.Position{Kind: queue.AtOffset, Offset: offset} }

const plenty = 1 << 30

func (w *world) consume(r queue.Reading, credit int, change ...func(*queue.Consumer)) *client {
	w.t.Helper()
	c := &client{w: w, credit: credit}
	c.Consumer = queue.Consumer{NoAck: true, Receiver: c, Stream: &r}
	for _, f := range change {
		f(&c.Consumer)
	}
	w.equal("Consume", w.Consume(&c.Consumer), nil)
	synctest.Wait()
	return c
}

func (w *world) all() string { return w.consume(queue.Reading{From: fromFirst}, plenty).got() }

func (c *client) Reserve(_ *queue.Consumer, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n = min(n, c.credit)
	c.credit -= n
	return n
}

func (c *client) Unreserve(_ *queue.Consumer, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.credit += n
}

func (c *client) grant(n int) {
	c.Unreserve(nil, n)
	c.w.Wake(&c.Consumer)
}

func (c *client) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pieces = append(c.pieces, pieces...)
}

func (c *client) note(event string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, event)
}

func (c *client) Flush(*queue.Consumer, bool) {}
func (c *client) Cancelled(*queue.Consumer)   { c.note("cancelled") }
func (c *client) ActivityChanged(_ *queue.Consumer, now queue.Activity) {
	c.note([]string{"up", "active", "waiting"}[now])
}

// got returns the messages since the last call as offset:body, followed by the events.
func (c *client) got() string {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []string
	add := func(offset uint64, body []byte) { list = append(list, fmt.Sprintf("%d:%s", offset, body)) }
	for _, piece := range c.pieces {
		for i, offset := 0, piece.First; i < piece.Count; i++ {
			var r block.Record
			_, err := block.Parse(piece.Records[lenOf(piece.Records, i):], piece.Tail, &r)
			c.w.equal("parsing", err, nil)
			p, ok := ParsePacked(&r)
			if !ok {
				add(offset+uint64(i), r.Body)
				continue
			}
			c.w.equal("a packed record is wanted, valid and alone", c.Stream.Packed && p.valid() && piece.Count == 1, true)
			for e := range p.All() {
				new(cursor).eachMessage(e, offset, func(offset uint64, message []byte) {
					var m wire10.Message
					c.w.equal("parsing", wire10.ParseMessage(message, &m), nil)
					add(offset, m.Data)
				})
				offset += uint64(e.Messages())
			}
		}
		piece.Buffer.Done()
	}
	list, c.pieces, c.events = append(list, c.events...), nil, nil
	return strings.Join(list, " ")
}
