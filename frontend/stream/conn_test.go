package stream

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/protocolsuite"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The suite measures the process's memory, so it does not run in parallel.
func TestProtocolSuite(t *testing.T) { protocolsuite.Run(t, protocolsuite.Stream(New(Options{}))) }

func TestTopology(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	c, ch := r.dial(), r.amqpChannel()
	_, err := ch.QueueDeclare("classic", true, false, false, false, nil)
	must(t, err)
	arguments := texts{"max-age": "1h", "max-length-bytes": "1000000", "queue-leader-locator": "least-leaders", "unknown": "1"}
	c.want(ws.OK, ws.Create, "t", arguments)
	c.want(ws.StreamExists, ws.Create, "t", arguments)
	for _, name := range []string{"t", "classic", "", "amq.s", strings.Repeat("n", 256)} {
		c.want(ws.PreconditionFailed, ws.Create, name)
	}
	for _, name := range []string{"max-age", "max-length-bytes", "initial-cluster-size"} {
		c.want(ws.PreconditionFailed, ws.Create, "u", texts{name: "much"})
	}
	c.want(ws.NoStream, ws.Subscribe, uint8(0), "classic", first, uint16(1))
	c.want(ws.NoStream, ws.Delete, "classic")

	m := c.want(ws.OK, ws.Metadata, []string{"t", "classic"})
	equal(t, fmt.Sprintf("%d %d %s:%d %d", m.Uint32(), m.Uint16(), m.Text(), m.Uint32(), m.Uint32()), "1 0 "+c.Advertised+" 2")
	for _, want := range []string{"[t 1 0 0]", "[classic 2 65535 0]"} {
		equal(t, []any{m.Text(), m.Uint16(), m.Uint16(), m.Uint32()}, want)
	}

	c.want(ws.PreconditionFailed, ws.CreateSuperStream, "super", []string{"z", "a"}, []string{"1"})
	c.want(ws.OK, ws.CreateSuperStream, "super", []string{"z", "a"}, []string{"1", "2"})
	c.want(ws.StreamExists, ws.CreateSuperStream, "super", []string{"z", "a"}, []string{"1", "2"})
	equal(t, c.want(ws.OK, ws.Partitions, "super").Texts(), "[z a]")
	equal(t, c.want(ws.OK, ws.Route, "2", "super").Texts(), "[a]")
	equal(t, c.want(ws.OK, ws.Route, "3", "super").Texts(), "[]")

	// Each kind of user learns of a deletion once, and its id is free afterwards.
	active := r.reader("a", first, group)
	active.expect("update:1:true")
	must(t, c.DeclarePublisher(0, "", "a"))
	users := []*peer{c, active, r.publisher("", "a"), r.reader("a", first, nil)}
	c.want(ws.OK, ws.DeleteSuperStream, "super")
	for _, u := range users {
		u.expect("gone:6:a")
		must(t, errors.Join(u.DeclarePublisher(0, "", "s"), u.Subscribe(0, "s", first, 1, nil)))
		u.quiet("s")
	}
	c.want(ws.NoStream, ws.Partitions, "super")
}

func TestLoginsAndPermissions(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	for want, o := range map[ws.Code]client.Options{ws.AuthenticationFailure: {Password: "wrong"}, ws.VHostRefused: {VHost: "missing"}} {
		if _, err := client.Dial(t.Context(), r.address(), o); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	_, err := r.Admin().PutUser(t.Context(), "u", cluster.Secret{Password: "u"}, nil)
	must(t, err)
	allow := func(pattern string) {
		_, err := r.Admin().SetPermission(t.Context(), meta.Permission{User: "u", VHost: "/", Configure: pattern, Write: pattern, Read: pattern})
		must(t, err)
	}
	allow("^s$") // no exchange is needed
	for want, secret := range map[ws.Code][2]string{
		ws.AuthenticationFailure: {"PLAIN", "\x00u\x00wrong"}, ws.UserChanged: {"PLAIN", "\x00guest\x00guest"},
		ws.MechanismChanged: {"AMQPLAIN"}, ws.SASLError: {"PLAIN", "u"},
	} {
		c := r.dialAs("u")
		c.want(want, ws.SASLAuthenticate, secret[0], []byte(secret[1]))
		_ = c.closed()
	}
	c := r.dialAs("u")
	reader := r.dialAs("u")
	must(t, errors.Join(c.DeclarePublisher(0, "", "s"), reader.Subscribe(0, "s", first, 0, nil)))
	c.put(1, "a")
	reader.quiet("s")
	allow("^other$")
	reader.expect("gone:6:s")
	must(t, c.Publish(0, 2, nil))
	c.expect("error:2:16")
	c.want(ws.OK, ws.SASLAuthenticate, "PLAIN", []byte("\x00u\x00u"))
	c.expect("gone:6:s")
	must(t, c.Send(ws.StoreOffset, "name", "s", uint64(1)))
	for key, fields := range map[ws.Key][]any{
		ws.Create: {"t"}, ws.Delete: {"s"}, ws.Stats: {"s"}, ws.QueryOffset: {"name", "s"}, ws.QuerySequence: {"name", "s"},
		ws.DeclarePublisher: {uint8(0), "", "s"}, ws.Subscribe: {uint8(0), "s", first, uint16(1)},
		ws.CreateSuperStream: {"other", []string{"t"}, []string{"1"}}, ws.DeleteSuperStream: {"super"},
	} {
		c.want(ws.AccessRefused, key, fields...)
	}
	r.dial().want(ws.NoOffset, ws.QueryOffset, "name", "s")
}

// malformedFrames are keyed by a part of the reason for which they close the connection.
var malformedFrames = map[string][]byte{
	"(14): 4294967295 bytes, and the limit is 1048576": {255, 255, 255, 255},
	"(13): 0 bytes hold no key":                        {0, 0, 0, 0},
	"command 99 in version 1":                          ws.AppendFrame(nil, 99),
	"command 21 in version 1":                          ws.AppendFrame(nil, ws.Open, uint32(1), "/"),
	"command 2 in version 3":                           publishFrame(3, 1, nil),
	"command 2 is malformed":                           publishFrame(1, 1, []byte{127, 255, 255, 255}),
	"command 15 is malformed":                          ws.AppendFrame(nil, ws.Metadata, uint32(1), uint32(math.MaxUint32)),
	"command 13 is malformed":                          ws.AppendFrame(nil, ws.Create, uint32(1), "half", uint32(1), "max-age"),
	"unknown offset type 9":                            ws.AppendFrame(nil, ws.Subscribe, uint32(1), uint8(0), "s", uint16(9), uint16(1)),
}

func TestMalformedFrames(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	for want, frame := range malformedFrames {
		c := r.publisher("", "s")
		c.raw(frame)
		if err := c.closed(); !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	// Nothing works before the login.
	for _, key := range []ws.Key{ws.Open, ws.Delete} {
		got := r.exchange(t, ws.AppendFrame(ws.AppendFrame(nil, ws.PeerProperties, uint32(1)), key, uint32(2), "/"), true)
		if !bytes.Contains(got, []byte("where 19 is due")) {
			t.Errorf("got %q, want a refusal", got)
		}
	}
	r.dial().want(ws.NoStream, ws.Stats, "half")
}

func handshake(heartbeat uint32) []byte {
	b := ws.AppendFrame(nil, ws.PeerProperties, uint32(1))
	b = ws.AppendFrame(b, ws.SASLAuthenticate, uint32(2), "PLAIN", []byte("\x00guest\x00guest"))
	return ws.AppendFrame(ws.AppendFrame(b, ws.Tune, uint32(0), heartbeat), ws.Open, uint32(3), "/")
}

// exchange sends input and returns what the server sends until it closes the socket.
func (r *rig) exchange(t *testing.T, input []byte, hangUp bool) []byte {
	nc, err := net.Dial("tcp", r.address())
	must(t, err)
	defer nc.Close()
	must(t, nc.SetDeadline(time.Now().Add(testwait.Patience)))
	if _, err := nc.Write(input); err == nil && hangUp {
		_ = nc.(*net.TCPConn).CloseWrite() // the server may have closed already
	}
	got, err := io.ReadAll(nc)
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		t.Fatalf("the connection stays open after %q", got)
	}
	return got
}

func TestSilentClientIsDropped(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	if got := start(t, Options{}).exchange(t, handshake(1), false); !bytes.HasSuffix(got, ws.AppendFrame(nil, ws.Heartbeat)) {
		t.Errorf("got %q, want heartbeats at the end", got)
	}
}

// FuzzConnection checks that no input crashes or hangs a connection, and that the server answers
// in frames.
func FuzzConnection(f *testing.F) {
	r := start(f, Options{})
	opening := ws.AppendFrame(handshake(0), ws.DeclarePublisher, uint32(4), uint8(0), "", "s")
	opening = ws.AppendFrame(opening, ws.Subscribe, uint32(5), uint8(0), "s", ws.Start{Kind: ws.FromLast}, uint16(2))
	f.Add(false, opening)
	for _, frame := range malformedFrames {
		f.Add(true, frame)
	}
	f.Add(true, publishFrame(2, 1, gzipped([]byte("a")).Append([]byte("\x00\x01f"))))
	f.Add(true, ws.AppendFrame(ws.AppendPublish(nil, 0, 1, nil, []byte("a")), ws.StoreOffset, "name", "s", uint64(1)))
	f.Add(true, ws.AppendFrame(ws.AppendFrame(nil, ws.Subscribe, uint32(1), uint8(1), "s", at(1), uint16(1), group),
		ws.ConsumerUpdate|ws.Response, uint32(1), ws.OK, first))
	f.Fuzz(func(t *testing.T, open bool, input []byte) {
		if open {
			input = slices.Concat(opening, input)
		}
		for got := r.exchange(t, input, true); len(got) > 0; {
			_, n, err := ws.ParseFrame(got, 4<<20)
			must(t, err)
			got = got[min(n, len(got)):] // a reset may cut the last frame
		}
	})
}

func TestNewSecretNeedsTheVHost(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	c := r.dial()
	must(t, r.Admin().ClearPermission(t.Context(), "guest", "/"))
	c.want(ws.VHostRefused, ws.SASLAuthenticate, "PLAIN", []byte("\x00guest\x00guest"))
	_ = c.closed()
}

func TestMalformedLoginIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	r := start(t, Options{}, func(o *frontend.Options) { o.LoginDelay = time.Hour })
	r.dial().want(ws.SASLError, ws.SASLAuthenticate, "PLAIN", []byte("garbage"))
}
