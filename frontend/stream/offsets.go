package stream

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
	engine "github.com/brokerd/brokerd/amqp/stream"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
)

// maxUnstored bounds the names whose offsets a connection has not passed on. The reader waits at
// that number.
const maxUnstored = 1024

// offsetWriter passes offsets to the leaders of their streams. Clients may store one for each
// message, and each store takes a round trip. So it works in the background, and skips an offset
// that a later one has replaced.
type offsetWriter struct {
	running sync.WaitGroup // only the reader adds and waits

	mu     sync.Mutex
	latest map[offsetKey]uint64 // nil while no goroutine runs
}

type offsetKey struct {
	stream engine.Caller
	name   string
}

// put returns false if the caller must wait before the next call.
func (w *offsetWriter) put(s cluster.Stream, name string, offset uint64, c *frontend.Conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.latest == nil {
		w.latest = make(map[offsetKey]uint64)
		w.running.Go(func() { c.Guard(func() { w.run(c.Log) }) })
	}
	w.latest[offsetKey{s.Queue, name}] = offset
	return len(w.latest) < maxUnstored
}

// take returns the waiting offsets. If there are none, the goroutine must end.
func (w *offsetWriter) take() map[offsetKey]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.latest
	if w.latest = nil; len(taken) > 0 {
		w.latest = make(map[offsetKey]uint64)
	}
	return taken
}

func (w *offsetWriter) run(log *slog.Logger) {
	for taken := w.take(); len(taken) > 0; taken = w.take() {
		for key, offset := range taken {
			_, err := key.stream.Call(engine.Request{Op: engine.OpStoreOffset, Name: key.name, Offset: offset, Lazy: true})
			if err != nil && !errors.Is(err, queue.ErrGone) {
				log.Warn("offset not stored", "name", key.name, "cause", err)
			}
			if codeOf(err) == ws.StreamUnavailable { // each further name would wait as long
				maps.DeleteFunc(taken, func(k offsetKey, _ uint64) bool { return k.stream == key.stream })
			}
		}
	}
}

// wait returns when the leaders have all offsets.
func (w *offsetWriter) wait() { w.running.Wait() }

// storeOffset has no response, so only the log shows a refusal.
func (c *conn) storeOffset(f *ws.Frame) {
	name, stream, offset := f.Text(), f.Text(), f.Uint64()
	if f.Err != nil {
		return
	}
	c.Suspend()
	defer c.Resume()
	s, err := c.Cluster.OpenStream(stream, auth.Read)
	if err = cmp.Or(err, checkName("name", name)); err != nil {
		c.warn("offset not stored", err)
	} else if !c.offsets.put(s, name, offset, c.Conn) {
		c.pushPacks()
		c.offsets.wait()
	}
}

func (r request) queryOffset(name, stream string) {
	r.offsets.wait()
	a, err := r.ask(stream, engine.Request{Op: engine.OpQueryOffset, Name: name})
	if err == nil && !a.Found {
		err = ws.NoOffset
	}
	r.respond(err, a.Offset)
}
