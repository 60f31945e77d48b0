//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestFrameworksOutliveANode kills and restarts the node that has the connections and queues of
// applications with default settings. Each sends itself the lines of its input, and prints them.
func TestFrameworksOutliveANode(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	var mqtt []string
	for i, m := range g.nodes {
		mqtt = append(mqtt, testnet.FreeAddress(t))
		m.set("mqtt.listen", mqtt[i])
		m.proc.Env = slices.DeleteFunc(m.proc.Env, func(v string) bool { return strings.Contains(v, "QUEUE_WAIT=") })
	}
	g.start()
	first, second := g.nodes[0], g.nodes[1]
	second.stop() // so that all begin on the first, whichever they prefer
	var workers []*worker
	for _, f := range []struct {
		program   string
		find      finder
		addresses []string
	}{
		{"celery_echo.py", interpreter(debianPython(), "-c", "import celery"), []string{first.addr, second.addr}},
		{"oslo_echo.py", interpreter(debianPython(), "-c", "import importlib.util as u; assert u.find_spec('oslo_messaging')"), []string{first.addr, second.addr}},
		{"mqttjs_echo.js", interpreter(cmp.Or(os.Getenv("E2E_NODE"), "node"), "-e", "require.resolve('mqtt')"), mqtt[:2]},
	} {
		command, env, err := f.find(t, client(t, f.program))
		if err != nil {
			missing(t, "%s: %v", f.program, err)
		}
		w := &worker{library: f.program, command: command, env: env}
		w.launch(t, f.addresses...)
		workers = append(workers, w)
	}
	// Without confirms a message may be lost with a connection, so a line is repeated.
	echo := func(line string) {
		for _, w := range workers {
			var sent time.Time
			testwait.Within(t, 3*time.Minute, w.library+" echoes "+line, func() bool {
				if time.Since(sent) > time.Second {
					sent = time.Now()
					if _, err := fmt.Fprintln(w.input, line); err != nil {
						t.Fatalf("%s has exited: %v", w.library, err)
					}
				}
				return w.has(line)
			})
		}
	}
	echo("before")
	second.start()
	g.awaitLinks()

	first.kill()
	celery := workers[0] // its queue is durable, and returns only with the node
	testwait.Within(t, time.Minute, "Celery has moved", func() bool { return celery.isOn(second) })
	time.Sleep(5 * time.Second) // gives a refusal the time to happen
	first.start()
	echo("after")
}
