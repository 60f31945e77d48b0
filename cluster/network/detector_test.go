package network

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// triangle is three nodes a, b and c that watch each other and echo streams.
type triangle struct {
	nodes map[string]*Network
	wires map[string]*testnet.Proxy // "ab" carries the connections that a makes to b
}

func newTriangle(t *testing.T, o Options) triangle {
	ids := []string{"a", "b", "c"}
	w := triangle{map[string]*Network{}, map[string]*testnet.Proxy{}}
	for _, id := range ids {
		o.Node, o.FailureTimeout = id, 300*time.Millisecond
		n := open(t, o)
		n.advertised = "" // the others know only their proxies
		n.OnStream(func(_ string, c net.Conn) { _, _ = io.Copy(c, c) })
		n.Serve()
		w.nodes[id] = n
	}
	for _, pair := range []string{"ab", "ac", "ba", "bc", "ca", "cb"} {
		from, to := w.nodes[pair[:1]], pair[1:]
		w.wires[pair] = testnet.NewProxy(t, w.nodes[to].Addr().String())
		if err := from.Learn(Identity{Node: to, Address: w.wires[pair].Address()}); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range w.nodes {
		n.Watch(ids)
	}
	for pair := range w.wires {
		testwait.Until(t, "beats on "+pair, func() bool { return w.nodes[pair[:1]].detector.address(pair[1:]) != "" })
	}
	return w
}

// stream returns a stream from a to b that has carried data through the relay via, or directly.
func (w triangle) stream(t *testing.T, via string) (c net.Conn) {
	t.Helper()
	a := w.nodes["a"]
	testwait.Until(t, "an echo via '"+via+"'", func() bool {
		var err error
		if c, err = a.Dial(t.Context(), "b"); err != nil {
			return false
		}
		got := make([]byte, 4)
		_, err = io.WriteString(c, "echo")
		if err == nil && readFullWithin(c, got, patience) == nil && string(got) == "echo" && c.(*conn).route.via == via && a.Relays()["b"] == via {
			return true
		}
		_ = c.Close()
		return false
	})
	return c
}

func wantEnded(t *testing.T, what string, c net.Conn) {
	t.Helper()
	if err := readFullWithin(c, make([]byte, 1), patience); err == nil || os.IsTimeout(err) {
		t.Errorf("%s has not ended: %v", what, err)
	}
}

func TestCutLinkIsRelayed(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		options Options
		cut     func(*testnet.Proxy)
		wires   []string
	}{
		"refused":     {Options{Secret: testSecret}, (*testnet.Proxy).Cut, []string{"ab", "ba"}},
		"dropped TLS": {Options{TLS: newAuthority(t).valid(t)}, (*testnet.Proxy).Stall, []string{"ab", "ba"}},
		"one way":     {Options{}, (*testnet.Proxy).Stall, []string{"ab"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTriangle(t, c.options)
			direct := w.stream(t, "")
			for _, pair := range c.wires {
				c.cut(w.wires[pair])
			}
			relayed := w.stream(t, "c")
			wantEnded(t, "the direct stream", direct)
			testwait.Until(t, "a relayed node is not silent", func() bool { return !w.nodes["a"].Silent("b") })
			for _, pair := range c.wires {
				w.wires[pair].Resume()
				w.wires[pair].Mend()
			}
			wantEnded(t, "the relayed stream", relayed)
			w.stream(t, "")
		})
	}
}

func TestIsolatedNodeIsSilent(t *testing.T) {
	t.Parallel()
	w := newTriangle(t, Options{})
	a, c, links := w.nodes["a"], w.nodes["c"], []string{"ab", "ba", "cb", "bc"}
	for _, pair := range links {
		w.wires[pair].Stall()
	}
	testwait.Until(t, "b alone is silent", func() bool { return a.Silent("b") && c.Silent("b") && !a.Silent("c") && len(a.Relays()) == 0 })
	for _, pair := range links {
		w.wires[pair].Resume()
	}
	testwait.Until(t, "b is heard again", func() bool { return !a.Silent("b") && !c.Silent("b") })
}

// A relay calls only nodes that it watches, and no address that a caller names.
func TestRelayRefuses(t *testing.T) {
	t.Parallel()
	a, b, c := serve(t, Options{Node: "a"}), serve(t, Options{Node: "b"}), serve(t, Options{Node: "c"})
	if err := errors.Join(a.Learn(Identity{Node: "c", Address: c.Advertised()}), c.Learn(Identity{Node: "b", Address: b.Advertised()})); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"b", b.Advertised()} {
		if _, id, err := a.connect(timeout(t), b.Advertised(), kindProbe, target, "c"); err == nil || id.Node != "" {
			t.Errorf("relayed to %s: found %q, %v", target, id.Node, err)
		}
	}
	long, err := a.dialVia(timeout(t), "c", kindRelay, "")
	if err == nil {
		_, err = long.Write(binary.BigEndian.AppendUint64(nil, 1<<60))
	}
	if err != nil {
		t.Fatal(err)
	}
	wantEnded(t, "a connection with an overlong id", long)
}

// pausedConn returns from its first read late, as in a process that was stopped.
type pausedConn struct {
	net.Conn
	pause time.Duration
}

func (c *pausedConn) Read(b []byte) (int, error) {
	defer func() { time.Sleep(c.pause); c.pause = 0 }()
	return c.Conn.Read(b)
}

func TestOwnPauseIsNoSilence(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]time.Duration{0: 1500 * time.Millisecond, time.Minute: time.Minute + 1500*time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			near, _ := net.Pipe()
			began := time.Now()
			_, err := beatReader{&pausedConn{near, pause}, DefaultFailureTimeout}.Read(make([]byte, 1))
			if took := time.Since(began); !os.IsTimeout(err) || took != want {
				t.Errorf("paused for %v: %v after %v, want a timeout after %v", pause, err, took, want)
			}
		})
	}
}
