//go:build page

package page

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// TestSignOn types the set-up of docs/oauth.md against a real provider, and then signs on in a
// browser. Each request goes to the other of two nodes.
func TestSignOn(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	dir := t.TempDir()
	free, err := testnet.FreeAddresses(7)
	must(t, err)
	provider, webs, admins, peers := free[0], free[1:3], free[3:5], free[5:7]
	var turn atomic.Uint32
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: webs[turn.Add(1)%2]})
	}})
	defer balancer.Close()

	manual, err := os.ReadFile("../../docs/oauth.md")
	must(t, err)
	setUp := strings.NewReplacer("https://id.example.com", "http://"+provider, "https://mq.example.com", balancer.URL+"/mq",
		"localhost:8672", admins[1]).Replace(strings.Split(string(manual), "\n## ")[1])
	if strings.Contains(setUp, "example.com") || strings.Contains(setUp, "localhost") {
		t.Fatal("the set-up names an address that this test does not own")
	}
	file := filepath.Join(dir, "brokerd.yaml")
	must(t, os.WriteFile(file, []byte(regexp.MustCompile("```yaml\n([^`]*)").FindStringSubmatch(setUp)[1]), 0o600))

	shots, err := filepath.Abs("../../dist/page")
	must(t, err)
	env := []string{"ISSUER=http://" + provider + "/realms/shop", "PAGE=" + balancer.URL + "/mq/", "SHOTS=" + shots,
		"PATH=" + dir + ":" + os.Getenv("PATH"), "BROKERCTL_DATA_DIR=" + filepath.Join(dir, "node0"), "BROKERCTL_CONFIG=" + filepath.Join(dir, "none")}
	start := func(address string, p *testproc.Process) {
		p.LogFile = filepath.Join(dir, address+".log")
		must(t, p.Start())
		t.Cleanup(func() {
			p.Kill()
			if testlog.Check(t, p.Log(0)); t.Failed() || strings.Contains(p.Log(0), "eyJ") {
				t.Errorf("the log of %s, which must have no token:\n%s", p.Program, p.Log(0))
			}
		})
		must(t, p.Listening(address))
	}
	start(provider, &testproc.Process{Program: "node", Args: []string{"provider.js"}, Env: env})
	for _, program := range []string{"brokerd", "brokerctl"} {
		must(t, testproc.Build(ctx, program, filepath.Join(dir, program), "-tags", testproc.Checked))
	}
	for i := range webs {
		name, clients := fmt.Sprint("node", i), testnet.FreeAddress(t)
		start(clients, &testproc.Process{Program: filepath.Join(dir, "brokerd"),
			Args: []string{"--config", file, "--node-name", name, "--data-dir", filepath.Join(dir, name), "--amqp-listen", clients,
				"--admin-listen", admins[i], "--cluster-listen", peers[i], "--join", strings.Join(peers[:i], ",")},
			Env: []string{"BROKERD_HTTP_LISTEN=" + webs[i], "BROKERD_HTTP_PATH_PREFIX=/mq", "BROKERD_CLUSTER_SECRET=shared by both nodes"}})
	}
	run := func(dir, script string) string {
		c := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", script)
		c.Dir, c.Env = dir, append(testproc.Environment(), env...)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	for _, web := range webs {
		run(dir, "curl -fs --retry 30 --retry-delay 1 http://"+web+"/mq/api/auth")
	}

	// The manual shows a part of the output, and a table's padding depends on the addresses.
	unpadded := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for _, step := range regexp.MustCompile("```sh\n([^`]*)```\n(?:\n```output\n([^`]*))?").FindAllStringSubmatch(setUp, -1) {
		out := run(dir, step[1])
		for line := range strings.Lines(step[2]) {
			if line != "...\n" && !strings.Contains(unpadded(out), unpadded(line)) {
				t.Errorf("%sprints\n%s\nthe manual shows\n%s", step[1], out, step[2])
				break
			}
		}
	}
	env = append(env, "TOKEN="+strings.TrimSpace(run(dir, "cat token")))
	t.Log(run("", "exec node --test --test-reporter=spec signon.test.js"))
	run(dir, "grep 'no management tag.*stranger.*offline_access' *.log")
}
