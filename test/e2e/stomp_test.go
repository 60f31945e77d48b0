//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// TestSTOMPCluster runs stomp.py across two nodes. Then it kills the node that has the subscriber
// and the leader of a durable subscription, which continues on another node without loss.
func TestSTOMPCluster(t *testing.T) {
	t.Parallel()
	must := func(err error) { t.Helper(); testmust.Succeed(t, err) }
	if out, err := run(t, patience, nil, debianPython(), "-c", "import stomp"); err != nil {
		missing(t, "no stomp.py (Debian: python3-stomp): %v\n%s", err, out)
	}
	g, web := newGroup(t, 3), testnet.FreeAddress(t)
	var addresses []string
	for i, m := range g.nodes {
		addresses = append(addresses, testnet.FreeAddress(t))
		m.set("stomp.listen", addresses[i])
	}
	g.nodes[1].set("http.listen", web)
	g.start()
	if out, err := run(t, 2*patience, nil, debianPython(), client(t, "stomp_scenario.py"), addresses[0], addresses[1]); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	dial := func(node int) *teststomp.Client {
		nc, err := net.Dial("tcp", addresses[node])
		must(err)
		t.Cleanup(func() { _ = nc.Close() })
		c := teststomp.New(nc)
		must(c.Login("guest"))
		return c
	}
	const total = 2000
	const subscribe = "SUBSCRIBE|id:1|destination:/topic/t|durable:true|auto-delete:false|x-queue-type:quorum|ack:client"
	doomed, p, heir := dial(0), dial(1), dial(2)
	must(doomed.Send(teststomp.Frame(subscribe+"|receipt:", "")))
	_, err := doomed.Expect("RECEIPT")
	must(err)

	out, err := g.nodes[2].ctl("list_stomp_connections", "conn_name", "version", "session_id")
	if !strings.Contains(out, addresses[0]+"\t1.2\tsession-") {
		t.Errorf("list_stomp_connections: %v\n%s", err, out)
	}
	for path, want := range map[string]string{"/api/connections": `"protocol":"STOMP 1.2"`, "/api/overview": `"protocol":"stomp"`,
		"/api/health/checks/protocol-listener/stomp1.2": `"status":"ok"`, "/metrics": `messages_received_total{protocol="stomp"} 9`} {
		r, err := http.Get("http://guest:guest@" + web + path)
		must(err)
		b, err := io.ReadAll(r.Body)
		if must(r.Body.Close()); !strings.Contains(string(b), want) {
			t.Errorf("%s has no %s: %v", path, want, err)
		}
	}

	for i := range total {
		if must(p.Send(teststomp.Frame("SEND|destination:/topic/t|receipt:", fmt.Sprint(i)))); i == total/2 {
			g.nodes[0].kill()
		}
	}
	for range total {
		_, err := p.Expect("RECEIPT")
		must(err)
	}
	must(heir.Send(teststomp.Frame(subscribe, "")))
	for seen := make(map[string]bool); len(seen) < total; {
		f, err := heir.Expect("MESSAGE")
		if must(err); seen[string(f.Body)] {
			t.Fatalf("message %s came twice", f.Body)
		}
		seen[string(f.Body)] = true
	}
}
