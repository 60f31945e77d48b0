package transport

import (
	"errors"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// The writer is the goroutine that set Outbox.writing: a dedicated one or, for small output, the
// sender. A sender writes only what the socket accepts without blocking, and starts a goroutine for
// the rest.

// littleOutput is the most bytes that a sender writes inline. Waking another goroutine would cost
// more.
const littleOutput = 16 << 10

// Lock begins a run of appends that stay together on the wire.
func (o *Outbox) Lock() { o.mu.Lock() }

// UnlockAndWrite unlocks the outbox and starts a writer if one is needed.
func (o *Outbox) UnlockAndWrite() {
	start := o.begin()
	o.mu.Unlock()
	if start {
		go o.write()
	}
}

// UnlockForFlush unlocks the outbox but leaves small output for Flush, which the caller must call.
func (o *Outbox) UnlockForFlush() {
	start := o.pending > littleOutput && o.begin()
	o.mu.Unlock()
	if start {
		go o.write()
	}
}

// Flush starts a writer if one is needed. With inline the caller may write itself, without
// blocking.
func (o *Outbox) Flush(inline bool) {
	o.mu.Lock()
	inline = inline && o.direct != nil && o.pending <= littleOutput
	start := o.begin()
	o.mu.Unlock()
	if !start {
		return
	}
	if inline && o.takeAll() && len(o.taken) == 1 {
		if o.writeTaken(false); len(o.taken) == 0 && o.retire() {
			return
		}
	}
	go o.gather()
}

// gather is write after others have had a chance to send something, too.
func (o *Outbox) gather() {
	runtime.Gosched()
	o.write()
}

// begin makes the caller the writer if there is something to write and no writer yet. mu is held.
func (o *Outbox) begin() bool {
	o.recount()
	if o.writing || o.pending == 0 || o.stopped || o.nc == nil {
		return false
	}
	o.writing = true
	return true
}

// retire gives up the writer role. It returns false if there is more to write.
func (o *Outbox) retire() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.gathered() {
		return false
	}
	if cap(o.taken) > keptSegments {
		o.taken, o.parts = nil, nil
	}
	if cap(o.sealed) > keptSegments {
		o.sealed = nil
	}
	o.writing = false
	if o.idle != nil {
		close(o.idle)
		o.idle = nil
	}
	return true
}

// gathered reports whether there is something that was not taken. mu is held.
func (o *Outbox) gathered() bool { return o.chunk != nil || len(o.sealed) > 0 }

// write is the writer goroutine. Something may be taken already.
func (o *Outbox) write() {
	pprof.SetGoroutineLabels(writerLabels)
	for {
		for len(o.taken) > 0 || o.takeAll() {
			o.writeTaken(true)
		}
		runtime.Gosched() // others may be about to send more: one chance for them
		if o.retire() {
			return
		}
	}
}

// takeAll moves everything that has gathered to taken. It returns false when there is nothing.
func (o *Outbox) takeAll() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.gathered() {
		return false
	}
	if o.chunk != nil {
		o.seal(true)
	}
	if w := o.web; w != nil {
		w.endMessage()
		w.framed, w.pongs = 0, 0
	}
	o.taken, o.sealed = o.sealed, o.taken[:0]
	o.fresh = 0
	return true
}

// writeTaken writes taken. Without wait, taken must be one segment, and keeps what the socket does
// not accept at once.
func (o *Outbox) writeTaken(wait bool) {
	size := 0
	for _, s := range o.taken {
		size += len(s.b)
	}
	n := size
	if !o.broken.Load() {
		var err error
		begin := o.sample.Begin()
		if wait {
			err = o.writeAll()
		} else {
			n, err = o.direct.TryWrite(o.taken[0].b)
		}
		o.sample.End(begin)
		if o.stats != nil {
			o.stats.BytesWritten.Add(uint64(n))
			o.stats.Writes.Add(1)
		}
		if err != nil {
			n = size // what is left is dropped
			o.broken.Store(true)
		} else {
			o.lastNanos.Store(clock.Steady(time.Now()))
		}
	}
	if n < size {
		o.taken[0].b = o.taken[0].b[n:]
		o.release(n, 0)
	} else {
		o.release(n, o.recycle())
	}
}

// recycle gives back the chunks and buffers of taken, which is empty then. It returns their part of
// Outbox.referred.
func (o *Outbox) recycle() (referred int) {
	for _, s := range o.taken {
		if cap(s.chunk) == ChunkSize {
			chunks.Put((*[ChunkSize]byte)(s.chunk[:ChunkSize]))
		}
		if s.referred {
			o.holding.Refer(s.b, -1)
			referred += len(s.b)
		}
		s.buffer.Done()
	}
	clear(o.taken)
	o.taken = o.taken[:0]
	return referred
}

// Release subtracts n pending bytes, and wakes the waiters once half the limit is free. The outbox
// must not be locked.
func (o *Outbox) Release(n int) { o.release(n, 0) }

func (o *Outbox) release(n, referred int) {
	o.mu.Lock()
	o.pending -= n
	o.referred -= referred
	o.written += uint64(n)
	o.writes++
	if len(o.taken) == 0 {
		o.owed = o.fresh
	}
	if o.recount() < 0 || referred > 0 {
		defer o.freed.Wake()
	}
	var wake []Waker
	if len(o.held) > 0 && o.pending <= o.limit/2 {
		wake = o.held
		o.held = nil
	}
	o.mu.Unlock()
	for _, w := range wake {
		w.Wake()
	}
}

// writeAll writes taken with as few system calls as possible.
func (o *Outbox) writeAll() error {
	if o.tls != nil {
		return o.writeSecure()
	}
	if len(o.taken) == 1 {
		b := o.taken[0].b
		if o.direct != nil && len(b) <= littleOutput { // cheaper than nc.Write
			n, err := o.direct.TryWrite(b)
			if b = b[n:]; err != nil || len(b) == 0 {
				return err
			}
		}
		_, err := o.nc.Write(b)
		return err
	}
	o.parts = o.parts[:0]
	for _, s := range o.taken {
		if len(s.b) > 0 {
			o.parts = append(o.parts, s.b)
		}
	}
	o.rest = o.parts
	_, err := o.rest.WriteTo(o.nc)
	clear(o.parts)
	o.rest = nil
	return err
}

// writeSecure is writeAll for TLS, where all segments become records before the socket sees them.
func (o *Outbox) writeSecure() error {
	o.tls.cork()
	var err error
	for _, s := range o.taken {
		if len(s.b) > 0 && err == nil {
			_, err = o.nc.Write(s.b)
		}
	}
	return errors.Join(err, o.tls.uncork())
}
