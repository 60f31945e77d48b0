//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestStreamProtocolFailover kills the leader of a stream under clients of the other nodes, over
// TLS. They notice nothing, and a waiting consumer replaces the active one of the killed node.
func TestStreamProtocolFailover(t *testing.T) {
	t.Parallel()
	const batch, total = 50, 20_000
	must := func(err error) { t.Helper(); testmust.Succeed(t, err) }
	g, ca, roots := newGroup(t, 3), newAuthority(t, t.TempDir(), "clients"), x509.NewCertPool()
	roots.AddCert(ca.cert)
	cert, key := ca.issue("node")
	var addresses []string
	for i, m := range g.nodes {
		addresses = append(addresses, testnet.FreeAddress(t))
		m.set("stream.tls.listen", addresses[i])
		m.set("amqp.tls.cert", cert)
		m.set("amqp.tls.key", key)
	}
	g.start()
	dial := func(node int, o streamclient.Options) *streamclient.Conn {
		o.TLS, o.Timeout = &tls.Config{RootCAs: roots}, 2*patience
		c, err := streamclient.Dial(t.Context(), addresses[node], o)
		must(err)
		t.Cleanup(c.Abort)
		return c
	}
	shows := func(want string, args ...string) {
		t.Helper()
		if out, err := g.nodes[2].ctl(args...); err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Fatalf("%v: %v\n%swant %q", args, err, out, want)
		}
	}
	body := func(offset uint64) []byte { return fmt.Appendf(nil, "%0700d", offset) }
	var confirmed, received, activations atomic.Uint64
	first, group := ws.Start{Kind: ws.FromFirst}, map[string]string{"single-active-consumer": "true", "name": "billing"}

	doomed := dial(0, streamclient.Options{})
	must(doomed.Create("s", map[string]string{"queue-leader-locator": "client-local"}))
	must(doomed.Subscribe(0, "s", first, 0, group))
	must(dial(1, streamclient.Options{Other: func(f ws.Frame) {
		if f.Key == ws.ConsumerUpdate {
			activations.Add(1)
		}
	}}).Subscribe(0, "s", first, 0, group))
	var reader atomic.Pointer[streamclient.Conn]
	reader.Store(dial(2, streamclient.Options{Delivered: func(_ uint8, c ws.Chunk, entries []byte) {
		r := ws.Reader{Rest: entries}
		for i := range uint64(c.Entries) {
			if want := received.Add(1) - 1; c.First+i != want || string(r.Entry().Message()) != string(body(want)) {
				t.Errorf("offset %d does not have message %d", c.First+i, want)
				return
			}
		}
		_ = reader.Load().Credit(0, 1) // a lost connection shows as missing messages
	}}))
	must(reader.Load().Subscribe(0, "s", first, 2, nil))
	p := dial(1, streamclient.Options{
		Confirmed: func(_ uint8, ids []uint64) { confirmed.Add(uint64(len(ids))) },
		Refused:   func(_ uint8, id uint64, code ws.Code) { t.Errorf("message %d: %v", id, code) },
	})
	must(p.DeclarePublisher(0, "shop", "s"))
	must(p.DeclarePublisher(1, "", "s"))
	publish := func(publisher uint8, from, to uint64) {
		for ; from < to; from += batch {
			var messages [][]byte
			for i := range uint64(batch) {
				messages = append(messages, body(from+i))
			}
			must(p.Publish(publisher, from, messages...))
		}
	}
	await := func(confirms, messages uint64) {
		t.Helper()
		testwait.Until(t, "confirmed and received", func() bool { return confirmed.Load() == confirms && received.Load() == messages })
	}
	publish(0, 0, batch)
	await(batch, batch)
	shows("s billing -1 2", "list_stream_consumer_groups")
	shows("s "+g.nodes[0].name, "list_queues", "name", "leader")
	if activations.Load() != 0 {
		t.Fatal("two members are active")
	}

	// These have no reference, so only the nodes can keep a resent record from being stored twice.
	publish(1, batch, total/2)
	g.nodes[0].kill()
	publish(1, total/2, total-batch)
	await(total-batch, total-batch)
	publish(0, 0, batch) // the new leader knows the reference
	publish(0, total-batch, total)
	await(total+batch, total)
	testwait.Until(t, "the waiting member is active", func() bool { return activations.Load() == 1 })

	g.nodes[0].start() // so that the lists are complete
	g.awaitLinks()
	shows("0 s shop 150 150 0", "list_stream_publishers")
	shows("0 s 20000 19999 0", "list_stream_consumers")
	shows("active (connected)", "list_stream_group_consumers", "--stream", "s", "--reference", "billing")
	shows(addresses[1]+" true", "list_stream_connections", "conn_name", "ssl")
}
