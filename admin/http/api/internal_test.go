package api

import (
	"context"
	"log/slog"
	nethttp "net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/slots"
)

func TestSegments(t *testing.T) {
	for path, want := range map[string][]string{
		"/api/queues/%2F/a%2Fb": {"api", "queues", "/", "a/b"}, "/api/queues/": {"api", "queues"}, "/api//x": {"api", "", "x"},
		"/api/a/../b/./c+d": {"api", "b", "c+d"}, "/api/x//publish": {"api", "x", "", "publish"}, "/../api": {"api"},
	} {
		if got, ok := segments(path); !ok || !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
	if got, ok := segments("/api/%zz"); ok {
		t.Errorf("a wrong escape: %q", got)
	}
}

func TestPropertiesKey(t *testing.T) {
	for key, want := range map[string]string{"": "~", "a.b": "a.b", "~": "%7E", "a/b c": "a%2Fb+c", "größe": "gr%C3%B6%C3%9Fe", "#": "%23"} {
		b := &meta.Binding{RoutingKey: key}
		if got := propertiesKey(b, ownDigest); got != want || key != "" && likeness(b, key, ownDigest) == 0 {
			t.Errorf("%q: %q, want %q", key, got, want)
		}
	}
	one, two := &meta.Binding{RoutingKey: "k", Arguments: []byte{1}}, &meta.Binding{RoutingKey: "k", Arguments: []byte{2}}
	if key := propertiesKey(one, ownDigest); len(key) != len("k~")+digestLength || propertiesKey(two, ownDigest) == key || likeness(one, "k", ownDigest) > 0 {
		t.Errorf("with arguments: %q", key)
	}
}

// The digests are those that Erlang 27 computes.
func TestDigestOfRabbitMQ(t *testing.T) {
	long := wire.Int64
	for want, arguments := range map[string]wire.Table{
		"Ajat_Q": {{Name: "a", Value: wire.Int32(1)}},
		"J8S_dg": {{Name: "x-match", Value: wire.String("")}, {Name: "colour", Value: wire.String("a text of 23 characters")}},
		"0Er1Rg": {{Name: "n", Value: wire.ArrayValue(long(0), long(-1), long(1<<27-1), long(1<<27), long(-1<<27), long(-1<<27-1),
			long(-1<<63), wire.Timestamp(1<<64-1))}},
		"_5YR5g": {{Name: "t", Value: wire.TableValue(wire.Table{
			{Name: "z", Value: wire.Bool(true)},
			{Name: "e", Value: wire.ArrayValue()},
			{Name: "d", Value: wire.Double(-1.5)},
			{Name: "v", Value: wire.Value{Kind: wire.KindVoid}},
			{Name: "m", Value: wire.Value{Kind: wire.KindDecimal, Scale: 2, Int: 314}},
		})}},
	} {
		if got := rabbitDigest(arguments.Encode()); got != want {
			t.Errorf("%v: got %s, want %s", arguments, got, want)
		}
	}
}

func TestColumns(t *testing.T) {
	o := obj("a", 1, "b", obj("c", 2, "d", 3), "e", obj("f", 4))
	for list, want := range map[string]string{"a": `{"a":1}`, "b": `{"b":{"c":2,"d":3}}`, "b.c,a": `{"a":1,"b":{"c":2}}`, "b.c,b": `{"b":{"c":2,"d":3}}`,
		"b,b.c": `{"b":{"c":2,"d":3}}`, "e.none": `{}`, "a.b": `{}`, "": `{}`} {
		if got := string(appendJSON(nil, newColumns(list).pick(o))); got != want {
			t.Errorf("%q: %s, want %s", list, got, want)
		}
	}
}

// TestSlots gives the place of a request back when its handler panics, and before its answer waits
// for the client.
func TestSlots(t *testing.T) {
	a := &API{shares: strictShares()}
	a.routes = newRouteTable([]route{{method: "GET", path: "panic", need: anybody, handle: func(*call) (any, error) { panic("a mistake") }},
		{method: "GET", path: "list", need: anybody, handle: func(*call) (any, error) { return "x", nil }}})
	ask := func(path string, w nethttp.ResponseWriter) (broken any) {
		defer func() { broken = recover() }()
		(&call{api: a, w: w, r: httptest.NewRequestWithContext(t.Context(), "GET", path, nil)}).serve()
		return nil
	}
	if broken := ask("/api/panic", httptest.NewRecorder()); broken != "a mistake" || a.shares.calls.Used() != 0 {
		t.Fatalf("after a panic with %v, %d requests count as worked on", broken, a.shares.calls.Used())
	}
	busy := -1
	w := &watchedWriter{httptest.NewRecorder(), func() { busy = a.shares.calls.Used() }}
	if broken := ask("/api/list", w); broken != nil || busy != 0 || w.Body.String() != `"x"` {
		t.Errorf("%d requests at work while %q was sent; panic: %v", busy, w.Body, broken)
	}
}

// TestStrangersHoldNoSlot sends a login request with a large body. The server must not read all of
// it, nor let it occupy a request slot.
func TestStrangersHoldNoSlot(t *testing.T) {
	a := &API{Options: Options{MaxBody: 1 << 20}, shares: strictShares(), routes: newRouteTable(routes)}
	read, busy := 0, 0
	body := readerFunc(func(b []byte) (int, error) {
		read, busy = read+len(b), max(busy, a.shares.calls.Used())
		return copy(b, strings.Repeat(" ", len(b))), nil
	})
	r := httptest.NewRequestWithContext(t.Context(), "POST", "/api/brokerd/session", body)
	r.Header.Set(pageHeader, "1")
	w := httptest.NewRecorder()
	(&call{api: a, w: w, r: r}).serve()
	if w.Code != nethttp.StatusBadRequest || busy != 0 || read > 4*maxLogin {
		t.Errorf("%d %s, after %d bytes, with %d requests at work", w.Code, w.Body, read, busy)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// watchedWriter tells when an answer is sent.
type watchedWriter struct {
	*httptest.ResponseRecorder
	written func()
}

func (w *watchedWriter) Write(b []byte) (int, error) {
	w.written()
	return w.ResponseRecorder.Write(b)
}

// TestLargeAnswers refuses a large answer while clients do not read others, and none that is small.
func TestLargeAnswers(t *testing.T) {
	for _, c := range []struct {
		size     int
		readLate bool // the other clients read after a second
		want     int
	}{{smallAnswer + 1, false, 503}, {smallAnswer + 1, true, 200}, {smallAnswer - 2, false, 200}} {
		synctest.Test(t, func(t *testing.T) {
			a := &API{shares: strictShares(), log: slog.New(slog.DiscardHandler)}
			others := a.shares.answers.Take(t.Context(), slots.Owner{Name: "other"}, maxAnswers)
			if c.readLate {
				time.AfterFunc(time.Second, others.Release)
			}
			w := httptest.NewRecorder()
			callOf(t.Context(), a, w, "ann").send(200, strings.Repeat("x", c.size))
			if w.Code != c.want {
				t.Errorf("%+v: %d", c, w.Code)
			}
			if c.readLate && a.shares.answers.Used() != 0 {
				t.Error("an answer that was sent still counts")
			}
		})
	}
}

// slow takes its time for each name.
type slow time.Duration

func (s slow) MatchString(string) bool { time.Sleep(time.Duration(s)); return true }
func (s slow) Match([]byte) bool       { return s.MatchString("") }

// TestFilter ends when an expression takes too long for the names of a list, or the client is gone.
func TestFilter(t *testing.T) {
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		name    string
		ctx     context.Context
		each    time.Duration
		matches int
		err     error
	}{{"quick", t.Context(), time.Millisecond, 100, nil}, {"slow", t.Context(), patience / 4, 5, errTooDear}, {"gone", gone, 0, 0, errTooDear}} {
		synctest.Test(t, func(t *testing.T) {
			f := filter{ctx: c.ctx, expr: slow(c.each)}
			n := 0
			for range 100 {
				if f.match("q") {
					n++
				}
			}
			if n != c.matches || f.err != c.err {
				t.Errorf("%s: %d names, %v; want %d, %v", c.name, n, f.err, c.matches, c.err)
			}
		})
	}
}

// TestInsecure serves nobody beyond loopback without TLS, unless that was asked for.
func TestInsecure(t *testing.T) {
	for _, c := range []struct {
		from     string
		insecure bool
		refused  bool
	}{{"192.0.2.1:1", false, true}, {"127.0.0.1:1", false, false}, {"192.0.2.1:1", true, false}} {
		a := &API{Options: Options{Insecure: c.insecure}, routes: newRouteTable(routes)}
		r := httptest.NewRequest("OPTIONS", "/api/whoami", nil)
		r.RemoteAddr = c.from
		w := httptest.NewRecorder()
		a.ServeHTTP(w, r)
		if refused := w.Code == nethttp.StatusForbidden; refused != c.refused {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}

// TestSharedSessions makes sessions that count at all nodes with the same secret, until the user
// gets another password.
func TestSharedSessions(t *testing.T) {
	node := func(secret string) *API {
		return &API{sessionKey: sync.OnceValue(func() []byte { return newSessionKey(secret) })}
	}
	u := &meta.User{Name: "u", PasswordHash: []byte("hash")}
	session := node("s").session(u, 1)
	if node("s").session(u, 1) != session {
		t.Error("two nodes with one secret do not make the same session")
	}
	for name, other := range map[string]string{
		"another secret":   node("other").session(u, 1),
		"no secret":        node("").session(u, 1),
		"another password": node("s").session(&meta.User{Name: "u", PasswordHash: []byte("new")}, 1),
		"another user":     node("s").session(&meta.User{Name: "v", PasswordHash: []byte("hash")}, 1),
		"another time":     node("s").session(u, 2),
	} {
		if other == session {
			t.Errorf("%s: the same session", name)
		}
	}
	if one, another := node("").session(u, 1), node("").session(u, 1); one == another {
		t.Error("two nodes without a secret make the same session")
	}
}
