package stream

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp091"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	must  = testmust.Succeed
	first = ws.Start{Kind: ws.FromFirst}
)

type texts = map[string]string

// rig is a broker with the stream "s", behind listeners for this protocol and for AMQP.
type rig struct {
	*cluster.Broker
	t      testing.TB
	server *frontend.Server
	stop   func() error // closes the broker
}

func start(t testing.TB, o Options, edits ...func(*frontend.Options)) *rig {
	dir, log := testdir.New(t), slog.New(slog.DiscardHandler)
	b, stop, err := testnode.OpenBroker(dir, log, func(o *cluster.Options) { o.ReplicaDir = filepath.Join(dir, "replicas") })
	must(t, err)
	stop = sync.OnceValue(stop)
	t.Cleanup(func() { must(t, stop()) })
	r := &rig{Broker: b, t: t, stop: stop}
	core := frontend.Options{LoginDelay: time.Millisecond, MaxMessageSize: 512 << 10}
	for _, edit := range edits {
		edit(&core)
	}
	r.server, err = frontend.New(core, r, log)
	must(t, err)
	t.Cleanup(func() { _ = r.server.Shutdown(t.Context(), "end of test") }) // the context is done: no waiting
	amqp, err := amqp091.New(amqp091.Options{})
	must(t, err)
	for _, p := range []frontend.Protocol{New(o), amqp} {
		must(t, r.server.Listen(t.Context(), p, nil, "127.0.0.1:0"))
	}
	must(t, r.dial().Create("s", nil))
	return r
}

func (r *rig) address() string { return r.server.Addrs(Service, false)[0].String() }

// peer is a client that notes what the server sends unasked, one line for each message or frame.
type peer struct {
	*client.Conn
	t       testing.TB
	events  chan string
	trailer atomic.Uint32 // of the last chunk
}

func (r *rig) dial() *peer { return r.dialAs("guest") }

func (r *rig) dialAs(user string) *peer {
	p := &peer{t: r.t, events: make(chan string, 1<<10)}
	var err error
	p.Conn, err = client.Dial(r.t.Context(), r.address(), client.Options{User: user, Password: user, Delivered: p.delivered, Other: p.other,
		Confirmed: func(_ uint8, ids []uint64) {
			for _, id := range ids {
				p.note("confirm:%d", id)
			}
		},
		Refused: func(_ uint8, id uint64, code ws.Code) { p.note("error:%d:%d", id, code) },
	})
	must(r.t, err)
	r.t.Cleanup(p.Abort)
	return p
}

func (p *peer) note(format string, args ...any) {
	select {
	case p.events <- fmt.Sprintf(format, args...):
	case <-p.t.Context().Done():
	}
}

func (p *peer) delivered(_ uint8, c ws.Chunk, entries []byte) {
	p.trailer.Store(c.Trailer)
	offset := c.First
	message := func(m []byte) {
		p.note("%d=%s", offset, m)
		offset++
	}
	r := ws.Reader{Rest: entries}
	for range c.Entries {
		if e := r.Entry(); e.IsSubBatch() {
			b := e.SubBatch()
			r.Err = convert.WalkSubBatch(convert.Compression(b.Compression), b.Data, b.Count, b.Size, message)
		} else {
			message(e.Message())
		}
	}
	if crc32.ChecksumIEEE(entries) != c.CRC || offset != c.First+uint64(c.Messages) || len(r.Rest) > 0 || r.Err != nil {
		p.t.Errorf("the chunk %+v does not describe its entries: %v", c, r.Err)
	}
	if c.Committed > 0 {
		p.note("committed:%d", c.Committed)
	}
}

func (p *peer) other(f ws.Frame) {
	switch f.Key {
	case ws.MetadataUpdate:
		p.note("gone:%d:%s", f.Uint16(), f.Text())
	case ws.ConsumerUpdate:
		p.note("update:%d:%v", f.Uint32(), f.Take(2)[1] == 1)
	case ws.Credit | ws.Response:
		p.note("credit:%d:%d", f.Uint16(), f.Uint8())
	}
}

func (p *peer) next() string {
	p.t.Helper()
	select {
	case e := <-p.events:
		return e
	case <-time.After(testwait.Patience):
		p.t.Fatalf("nothing came; the connection's error: %v", p.Err())
		return ""
	}
}

// expect waits for the events, which are separated by spaces.
func (p *peer) expect(events string) {
	p.t.Helper()
	for want := range strings.FieldsSeq(events) {
		if got := p.next(); got != want {
			p.t.Fatalf("got %.80q, want %.80q", got, want)
		}
	}
}

// quiet checks that nothing has come after a round trip to the stream.
func (p *peer) quiet(stream string) {
	p.t.Helper()
	if p.want(ws.OK, ws.Stats, stream); len(p.events) > 0 {
		p.t.Fatalf("got %q, want nothing", <-p.events)
	}
}

// want sends a request and checks its code.
func (p *peer) want(code ws.Code, key ws.Key, fields ...any) *ws.Reader {
	p.t.Helper()
	r, err := p.Call(key, fields...)
	if err == nil {
		err = ws.OK
	}
	if !errors.Is(err, code) {
		p.t.Fatalf("command %d %.80v: got %v, want %v", key, fields, err, code)
	}
	return r
}

func (p *peer) closed() error {
	p.t.Helper()
	testwait.Closed(p.t, "the connection", p.Done())
	return p.Err()
}

// publisher returns a client whose publisher 0 is declared.
func (r *rig) publisher(reference, stream string) *peer {
	p := r.dial()
	must(r.t, p.DeclarePublisher(0, reference, stream))
	return p
}

// reader returns a client whose subscription 0 has plenty of credit.
func (r *rig) reader(stream string, from ws.Start, properties texts) *peer {
	p := r.dial()
	must(r.t, p.Subscribe(0, stream, from, 1000, properties))
	return p
}

// put publishes one frame and waits for its confirms.
func (p *peer) put(id uint64, messages ...string) {
	p.t.Helper()
	var list [][]byte
	for _, m := range messages {
		list = append(list, []byte(m))
	}
	must(p.t, p.Publish(0, id, list...))
	for i := range messages {
		p.expect(fmt.Sprint("confirm:", id+uint64(i)))
	}
}

func (p *peer) raw(frame []byte) {
	must(p.t, p.Write(func(b []byte) []byte { return append(b, frame...) }))
}

// publishFrame returns a frame of publisher 0 with one id, followed by rest.
func publishFrame(version byte, id uint64, rest []byte) []byte {
	b := append(ws.AppendFrame(nil, ws.Publish, uint8(0), uint32(1), id), rest...)
	ws.SetSize(b)
	b[7] = version
	return b
}

func equal(t testing.TB, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Fatalf("got %v, want %s", got, want)
	}
}
