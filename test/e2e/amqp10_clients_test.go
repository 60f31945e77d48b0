//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testsite"
)

var findProton = interpreter(debianPython(), "-c", "import proton")

// compileModule builds a program that has a go.mod of its own.
func compileModule(t *testing.T, path string) (command, env []string, err error) {
	program := filepath.Join(t.TempDir(), "example")
	if out, err := run(t, 8*patience, nil, "go", "build", "-C", path, "-o", program, "."); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return []string{program}, nil, nil
}

// TestAMQP10Clients runs programs on a cluster and on RabbitMQ. In the cluster one node leads the
// queues, senders use the second, and receivers the third.
func TestAMQP10Clients(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	for _, c := range []struct {
		name, path string
		find       finder
		onlyOurs   bool
		want       string // the output of an example
	}{
		{name: "proton", path: client(t, "proton_scenario.py"), find: findProton},
		{name: "rhea", path: client(t, "rhea_scenario.js"), find: nodeWith("rhea@3.0.5")},
		{name: "jms", path: client(t, "jms_scenario.py"), find: findProton, onlyOurs: true},
		{name: "go-example", path: "../../examples/amqp10", find: compileModule, want: "offset 1: desk\noffset 3: sofa\n"},
		{name: "proton-example", path: "../../examples/amqp10/tasks.py", find: findProton,
			want: "resize: done\nflaky: given back\nflaky: done\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			command, env, err := c.find(t, c.path)
			if err != nil {
				missing(t, "%v", err)
			}
			check := func(t *testing.T, leader, senders, receivers string) {
				if c.want == "" {
					declareForClient(t, leader, c.name)
				}
				out, err := run(t, 2*patience, append(env, "PYTHONDONTWRITEBYTECODE=1", "AMQP_URL=amqp://guest:guest@"+senders),
					command[0], append(command[1:], c.name, senders, receivers)...)
				if err != nil || c.want != "" && out != c.want {
					t.Errorf("%v, it printed\n%s", err, out)
				}
			}
			t.Run("brokerd", func(t *testing.T) { check(t, g.nodes[0].addr, g.nodes[1].addr, g.nodes[2].addr) })
			if !c.onlyOurs {
				t.Run("RabbitMQ", func(t *testing.T) {
					address := rabbit.Get(t).AMQP
					check(t, address, address, address)
				})
			}
		})
	}
}

// declareForClient declares a queue of each type. The classic one gets the dead letters of the
// quorum queue, and the topics PREFIX.*.
func declareForClient(t *testing.T, address, prefix string) {
	conn, err := amqp.Dial("amqp://guest:guest@" + address)
	testmust.Succeed(t, err)
	defer closeQuietly(conn)
	ch := openChannel(t, conn)
	for kind, arguments := range map[string]amqp.Table{"classic": {}, "stream": {},
		"quorum": {"x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": prefix + ".dead"}} {
		arguments["x-queue-type"], arguments["x-queue-leader-locator"] = kind, "client-local"
		_, err := ch.QueueDeclare(prefix+"-"+kind, true, false, false, false, arguments)
		testmust.Succeed(t, err)
	}
	testmust.Succeed(t, ch.QueueBind(prefix+"-classic", prefix+".*", "amq.topic", false, nil))
}

// TestAMQP10ShovelsWithRabbitMQ sends messages to the other broker and back. Each runs the shovels
// once, with the same definitions.
func TestAMQP10ShovelsWithRabbitMQ(t *testing.T) {
	t.Parallel()
	r := rabbit.Get(t)
	ours, theirs := startSites(t), sitesAt(r.AMQP, r.HTTP)
	for name, sites := range map[string][2]siteMaker{"our10": {ours, theirs}, "their10": {theirs, ours}} {
		t.Run(name, func(t *testing.T) {
			near, far := sites[0](t, name), sites[1](t, name)
			near.Queue("out", "classic")
			far.Queue("middle", "quorum")
			near.Queue("back", "classic")
			for queue, ends := range map[string][2]string{"out": {"src", "dest"}, "back": {"dest", "src"}} {
				near.API("PUT", "parameters/shovel/VHOST/"+queue, fmt.Sprintf(`{"value": {"%[1]s-uri": %[3]q, "%[1]s-queue": %[4]q,
					"%[2]s-protocol": "amqp10", "%[2]s-uri": %[5]q, "%[2]s-address": "/queues/middle", "src-prefetch-count": 50,
					"dest-add-timestamp-header": true}}`, ends[0], ends[1], near.URI, queue, strings.Replace(far.URI, "/fed-", "?hostname=vhost:fed-", 1)), nil)
				defer near.API("DELETE", "parameters/shovel/VHOST/"+queue, "", nil)
			}
			bodies := testsite.Numbers(1000)
			near.Send("", "out", bodies...)
			if d := near.Inbox("back", 100).Expect(bodies...); d.DeliveryMode != amqp.Persistent || d.Headers["x-shovelled-timestamp"] == nil {
				t.Errorf("got delivery mode %d and headers %v", d.DeliveryMode, d.Headers)
			}
		})
	}
}
