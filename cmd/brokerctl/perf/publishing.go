package perf

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// writeBuffer is the size of a write in bytes. It bounds the age of a stamp when it is sent.
	writeBuffer = 64 << 10
	// minSleep batches the messages of a high rate, to avoid a wake-up and a system call for each.
	minSleep = 200 * time.Microsecond
	// settleLimit bounds the wait for outstanding confirms and writes at the end of a run.
	settleLimit = 15 * time.Second
	// blockedLimit is the same for a broker that blocks the connection, and hence reads nothing.
	blockedLimit = 2 * time.Second
	// maxSleepers is the most connections for which each may hold a thread for its short sleeps.
	maxSleepers = 64
	// maxReaderWrite is the largest body that the reader publishes. It fits an empty socket buffer.
	maxReaderWrite = 8 << 10
)

// publishing is a connection with producers.
type publishing struct {
	run       *run
	c         *conn
	producers []*producer // channel 1, 2, ...
	counters  counters
	latency   *recorderShard // of confirms

	// turn guards the writer's side of the producers. The writer releases it only while it waits
	// in publish, and keeps it afterwards, so that the reader publishes nothing after the end.
	turn sync.Mutex

	wake    chan struct{} // the reader has settled messages, or the blockage has changed
	blocked atomic.Bool
	closed  chan struct{} // the reader has ended
	cut     atomic.Bool   // the connection could not be ended in order
}

func openPublishing(ctx context.Context, r *run, first, n int, e endpoint) (*publishing, error) {
	c, err := dial(ctx, e, fmt.Sprintf("connection of producer %d", first), r.readBuffer, r.frameMax)
	if err != nil {
		return nil, err
	}
	b := &publishing{
		run: r, c: c, latency: r.confirms.shard(first), wake: make(chan struct{}, 1), closed: make(chan struct{}),
	}
	for i := range n {
		p := newProducer(r, first+i, uint16(i+1), c.frameMax)
		if err := p.open(c); err != nil {
			c.socket.Close()
			return nil, err
		}
		b.producers = append(b.producers, p)
	}
	if c.blocked != nil {
		b.block(c.blocked.Reason)
	}
	return b, nil
}

// write publishes until stop or the count, awaits the confirms, closes, and waits for the reader.
func (b *publishing) write(stop <-chan struct{}) {
	err := b.publish(stop)
	if err == nil {
		err = b.end()
	}
	if err != nil {
		if !tasks.Closed(b.closed) { // otherwise the reader has reported the cause
			b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
		}
		b.c.socket.Close()
	}
	<-b.closed // the reader waits for connection.close-ok, as long as end allows
	b.c.socket.Close()
}

func (b *publishing) publish(stop <-chan struct{}) error {
	b.turn.Lock()
	out := make([]byte, 0, writeBuffer)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	size := 1
	for _, p := range b.producers {
		size = max(size, len(p.templates[0].frames))
	}
	precise := len(b.run.publishing) <= maxSleepers
	batch := int64(max(writeBuffer/size/len(b.producers), 1))
	for {
		if tasks.Closed(stop) || tasks.Closed(b.closed) {
			return nil
		}
		now, wake, left, full := b.run.clock.now(), int64(math.MaxInt64), false, false
		var published int64
		out = out[:0]
		if !b.blocked.Load() {
			for _, p := range b.producers {
				n, at := p.ready(now, batch)
				wake = min(wake, at)
				if n == 0 {
					continue
				}
				if size > writeBuffer/2 && !b.c.stream || b.run.o.Services {
					if err := b.c.send(p.patch(now)); err != nil {
						return b.late(err, stop)
					}
					b.counters.addPublished(1, now)
					published++
					continue
				}
				out = p.append(out, n, now)
				published += n
			}
		}
		for _, p := range b.producers {
			left = left || p.sent < p.count
			full = full || p.window != nil && p.window.room() <= 0
		}
		if len(out) > 0 {
			if err := b.c.send(out); err != nil {
				return b.late(err, stop)
			}
			b.counters.addPublished(published, now)
		}
		if !left {
			return nil
		}
		if published > 0 {
			continue
		}
		var due <-chan time.Time
		if wake != math.MaxInt64 {
			d := max(time.Duration(wake-now), minSleep)
			if precise && !full {
				if d <= shortSleep {
					sleepShort(d)
					continue
				}
				d -= shortSleep * 3 / 4
			}
			timer.Reset(d)
			due = timer.C
		}
		b.turn.Unlock()
		select {
		case <-due:
		case <-b.wake:
		case <-b.closed:
		case <-stop:
		}
		b.turn.Lock()
	}
}

// limitWrites sets a deadline for pending writes when the run is over.
func (b *publishing) limitWrites() { _ = b.c.socket.SetWriteDeadline(time.Now().Add(b.limit())) }

func (b *publishing) limit() time.Duration {
	// MQTT does not report a blockage, and fanning out a full socket buffer can take minutes.
	if o := b.run.o; b.blocked.Load() || b.c.mqtt && !o.Verify && o.Count == 0 {
		return blockedLimit
	}
	return settleLimit
}

// publishNext lets the reader publish for a producer that awaits each confirm, which saves waking
// the writer. It reports whether it did. The write does not hold up reading: the message is small,
// and the broker has read all before it.
func (b *publishing) publishNext() bool {
	o, p := b.run.o, b.producers[0]
	if o.Confirm != 1 || o.Rate > 0 || o.Size > maxReaderWrite || len(b.producers) > 1 || b.blocked.Load() || !b.turn.TryLock() {
		return false
	}
	defer b.turn.Unlock()
	now := b.run.clock.now()
	// If the write fails, the next read fails too and reports the cause.
	if n, _ := p.ready(now, 1); n == 0 || b.c.send(p.patch(now)) != nil {
		return false
	}
	b.counters.addPublished(1, now)
	return true
}

// late ignores a write that fails after the run is over, because the broker blocks publishers.
func (b *publishing) late(err error, stop <-chan struct{}) error {
	if !tasks.Closed(stop) {
		return err
	}
	b.cut.Store(true)
	b.c.socket.Close()
	return nil
}

// end awaits all confirms and sends connection.close. The answer proves that the broker read all.
func (b *publishing) end() error {
	limit := time.NewTimer(b.limit())
	defer limit.Stop()
	for b.outstanding() {
		select {
		case <-b.wake:
			continue
		case <-b.closed:
			return nil
		case <-limit.C:
		}
		break
	}
	if b.blocked.Load() || b.cut.Load() {
		// A blocked broker does not read connection.close.
		b.cut.Store(true)
		b.c.socket.Close()
		return nil
	}
	if err := b.c.socket.SetDeadline(time.Now().Add(b.limit())); err != nil {
		return err
	}
	if b.c.mqtt {
		b.cut.CompareAndSwap(false, b.c.send(mq.AppendEmpty(nil, mq.TypePingreq)) != nil)
		return nil
	}
	if b.c.amqp10 {
		return b.c.send(goodbye10())
	}
	if b.c.stream {
		return b.c.send(streamRequest(ws.Close, ws.OK, "OK"))
	}
	return b.c.send(wire.AppendMethod(nil, 0, goodbye()))
}

// outstanding reports whether any message is unconfirmed. Any goroutine may call it.
func (b *publishing) outstanding() bool {
	for _, p := range b.producers {
		if p.window != nil && p.window.settled.Load() < p.window.published.Load() {
			return true
		}
	}
	return false
}

// read handles what the broker sends until the connection ends.
func (b *publishing) read() {
	defer close(b.closed)
	if read := b.readStream; b.c.stream || b.c.amqp10 || b.c.mqtt {
		if b.c.amqp10 {
			read = b.read10
		} else if b.c.mqtt {
			read = b.readMQTT
		}
		if err := read(); err != nil && !b.cut.Load() {
			b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
		}
		return
	}
	var runs []sentRun
	for {
		var confirmed, nacked, returned int64
		for {
			f, ok, err := b.c.next()
			if err != nil {
				b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
				return
			}
			if !ok {
				break
			}
			if f.Type == wire.FrameMethod {
				switch k, _ := wire.ParseMethodKey(f.Payload); k {
				case wire.KeyBasicAck:
					n := int64(0)
					if runs, n, err = b.settled(f, runs); err == nil {
						confirmed += n
						continue
					}
				case wire.KeyBasicNack:
					n := int64(0)
					if n, err = b.refused(f); err == nil {
						nacked += n
						continue
					}
				case wire.KeyConnectionCloseOk:
					// Before this, the end of what was written may have waited in socket buffers.
					b.counters.lastPublished.Store(b.run.clock.now())
					return
				default:
					err = b.other(f)
				}
			} else {
				var complete bool
				complete, err = b.returned(f)
				if complete {
					returned++
				}
			}
			if err != nil {
				b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
				return
			}
		}
		if confirmed > 0 {
			now := b.run.clock.now()
			b.latency.record(now, runs)
			b.counters.addConfirmed(confirmed, now)
			runs = runs[:0]
		}
		if nacked > 0 {
			b.counters.nacked.Add(nacked)
		}
		if returned > 0 {
			b.counters.returned.Add(returned)
		}
		if confirmed+nacked > 0 && !b.publishNext() {
			b.signal()
		}
		if err := b.c.fill(); err != nil {
			if !b.cut.Load() {
				b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
			}
			return
		}
	}
}

func (b *publishing) signal() { tasks.Signal(b.wake) }

// of returns the producer of a frame.
func (b *publishing) of(f wire.Frame) (*producer, error) {
	if f.Channel == 0 || int(f.Channel) > len(b.producers) {
		return nil, errUnexpectedFrame
	}
	return b.producers[f.Channel-1], nil
}

func (b *publishing) confirming(f wire.Frame) (*producer, error) {
	p, err := b.of(f)
	if err == nil && p.window == nil {
		err = errors.New("the broker confirms on a channel without confirms")
	}
	return p, err
}

// settled handles basic.ack. n is the number of newly confirmed messages.
func (b *publishing) settled(f wire.Frame, runs []sentRun) (more []sentRun, n int64, err error) {
	p, err := b.confirming(f)
	if err != nil {
		return runs, 0, err
	}
	tag, multiple, err := wire.ParseAck(f.Payload[4:])
	if err != nil {
		return runs, 0, err
	}
	before := p.window.settled.Load()
	runs, err = p.window.settle(tag, multiple, runs)
	return runs, p.window.settled.Load() - before, err
}

// refused handles basic.nack. n is the number of newly refused messages.
func (b *publishing) refused(f wire.Frame) (n int64, err error) {
	p, err := b.confirming(f)
	if err != nil {
		return 0, err
	}
	tag, multiple, _, err := wire.ParseNack(f.Payload[4:])
	if err != nil {
		return 0, err
	}
	last := min(tag, uint64(p.window.published.Load()))
	from := last
	if multiple {
		from = uint64(p.window.low.Load()) + 1
		if tag == 0 {
			last = uint64(p.window.published.Load())
		}
	}
	for t := from; t <= last; t++ {
		if p.window.outstanding(int64(t)) {
			p.excuse(int64(t))
		}
	}
	before := p.window.settled.Load()
	_, err = p.window.settle(tag, multiple, nil)
	return p.window.settled.Load() - before, err
}

// returned handles header and body of a returned message.
func (b *publishing) returned(f wire.Frame) (complete bool, err error) {
	if f.Type == wire.FrameHeartbeat {
		return false, nil
	}
	p, err := b.of(f)
	if err != nil {
		return false, err
	}
	if f.Type == wire.FrameHeader {
		complete, err = p.answer.header(f.Payload)
	} else {
		complete, err = p.answer.body(f.Payload)
	}
	if complete {
		p.excuseReturned(b.run.topology, p.returnedKey)
	}
	return complete, err
}

// other handles the methods that are not per message.
func (b *publishing) other(f wire.Frame) error {
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.BasicReturn:
		p, err := b.of(f)
		if err != nil {
			return err
		}
		p.answer.begin()
		p.returnedKey = m.RoutingKey
	case *wire.ConnectionBlocked:
		b.block(m.Reason)
	case *wire.ConnectionUnblocked:
		b.unblock()
	case *wire.ChannelClose, *wire.ConnectionClose:
		b.c.acceptClose(f.Channel, m)
		return closeError(m)
	}
	return nil
}

func (b *publishing) block(reason string) {
	if b.blocked.Swap(true) {
		return
	}
	b.counters.blockages.Add(1)
	b.counters.blockedSince.Store(b.run.clock.now())
	b.run.blocked(b.c.name, reason)
}

func (b *publishing) unblock() {
	if !b.blocked.Swap(false) {
		return
	}
	b.counters.blockedFor.Add(b.run.clock.now() - b.counters.blockedSince.Swap(0))
	b.signal()
}
