//go:build page

// Package page tests the management page in a browser. Run it with ".ci/run page", which installs
// what it needs.
package page

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// limit bounds the whole test.
const limit = 18 * time.Minute

// TestPage starts a cluster of three nodes under a known load and lets a browser look at it. The
// node west is a process, which the script kills. Screenshots are in dist/page.
func TestPage(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cfg := testnode.Config(t.TempDir(), func(c *config.Config) {
		c.Node.Name, c.HTTP.Listen = "north", "127.0.0.1:0"
		c.MQTT.Listen = []string{"127.0.0.1:0"}
		c.AMQP.Heartbeat = limit // the client of AMQP 1.0 sends none
	})
	north := testnode.Run(t, node.Start, cfg)
	seed := north.Broker().Cluster().Nodes()[0].Address
	south := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) {
		c.Node.Name, c.Cluster.Join = "south", []string{seed}
	}))
	dir, westAddr := t.TempDir(), testnet.FreeAddress(t)
	west := &testproc.Process{Program: filepath.Join(dir, "brokerd"), LogFile: filepath.Join(dir, "log"), Args: []string{
		"--node-name", "west", "--data-dir", filepath.Join(dir, "data"), "--amqp-listen", westAddr, "--admin-listen", "",
		"--cluster-listen", testnet.FreeAddress(t), "--join", seed}, Env: []string{"BROKERD_NODE_ZONE=coast"}}
	must(t, testproc.Build(ctx, "brokerd", west.Program, "-tags", testproc.Checked))
	must(t, west.Start())
	defer func() { west.Kill(); testlog.Check(t, west.Log(0)) }()
	must(t, west.Listening(westAddr))
	testwait.Until(t, "three voters", func() bool {
		nodes := north.Broker().Cluster().Nodes()
		return len(nodes) == 3 && !slices.ContainsFunc(nodes, func(n membership.NodeStatus) bool { return !n.Voter || !n.Reachable })
	})
	b := &broker{t: t, url: "http://" + north.HTTPAddr()}
	b.define()
	declare(t, north.Addrs()[0], south.Addrs()[0], westAddr)
	defer startLoad(t, north.Addrs()[0]).stop()
	linked, err := test10.Dial(north.Addrs()[0], "guest")
	must(t, err)
	defer linked.Close()
	_, err = linked.Attach(wire10.Attach{Name: "invoices", Target: &wire10.Terminus{Address: "/exchanges/amq.topic/invoice"}})
	must(t, err)
	// A further broker plays RabbitMQ, from which the script migrates.
	leaveMeter(t, north.ProtocolAddrs("mqtt", false)[0])
	old := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" }))

	shots, err := filepath.Abs("../../dist/page")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(shots, 0o755); err != nil {
		t.Fatal(err)
	}
	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "page.test.js")
	c.Env = append(os.Environ(), "PAGE="+b.url, "SHOTS="+shots, "OLD=http://"+old.HTTPAddr(), fmt.Sprint("WEST=", west.PID()))
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Errorf("the browser: %v", err)
	}
}

// broker is the cluster as clients of its HTTP API see it.
type broker struct {
	t   *testing.T
	url string
}

func (b *broker) put(path string, body any) {
	b.t.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		b.t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(b.t.Context(), "PUT", b.url+"/api/"+path, strings.NewReader(string(text)))
	if err != nil {
		b.t.Fatal(err)
	}
	r.SetBasicAuth("guest", "guest")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		b.t.Fatalf("PUT %s: %s", path, resp.Status)
	}
}

// define adds a user who may only look, a virtual host and a policy.
func (b *broker) define() {
	b.put("users/viewer", map[string]any{"password": "viewer", "tags": "monitoring"})
	b.put("permissions/%2F/viewer", map[string]any{"configure": "", "write": "", "read": ""})
	b.put("vhosts/staging", map[string]any{"description": "for trying things"})
	b.put("policies/%2F/webhooks", map[string]any{"pattern": "^webhooks$", "definition": map[string]any{"dead-letter-exchange": "dead"}})
}
