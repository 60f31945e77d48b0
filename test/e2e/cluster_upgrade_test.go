//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// releases are the commits whose data, backups and running clusters this code must take over.
const releases = "0789a171,6875411e,1c9494aa,362dbb5c,1581d0b4,b0f52380,3d93eed2"

// release is the programs of an older commit.
type release struct {
	brokerd string
	// brokerctl is empty for a commit from before quorum queues and backups.
	brokerctl string
	// mqtt is set for a commit with all protocols, streams and links.
	mqtt bool
	// records is set for a commit with the audit trail, stored wills and the balancer.
	records bool
}

// TestClusterUpgrade builds each release and has this code take over from it in each supported way.
func TestClusterUpgrade(t *testing.T) {
	t.Parallel()
	brokerctl, err := brokerctl()
	if err != nil {
		t.Fatal(err)
	}
	for revision := range strings.SplitSeq(*from, ",") {
		t.Run(revision, func(t *testing.T) {
			t.Parallel()
			old := buildRevision(t, revision)
			t.Run("rolling", func(t *testing.T) { startOld(t, old, 3).roll(brokerctl) })
			t.Run("data after a stop", func(t *testing.T) { startOld(t, old, 1).reopen((*member).stop) })
			t.Run("data after a kill", func(t *testing.T) { startOld(t, old, 3).reopen((*member).kill) })
			if old.brokerctl != "" {
				t.Run("backup", func(t *testing.T) { startOld(t, old, 1).restore(brokerctl) })
			}
			if old.brokerctl != "" && !old.mqtt {
				t.Run("links", func(t *testing.T) { keepLinksOff(t, old, brokerctl) })
			}
		})
	}
}

// prepareOld returns a cluster of a release that has not started yet.
func prepareOld(t *testing.T, old release, nodes int) *upgrade {
	t.Helper()
	u := &upgrade{t: t, g: newGroup(t, nodes), old: old}
	for _, m := range u.g.nodes {
		m.install(old)
		m.keepIn(t.TempDir()) // old releases lose messages in a path with brackets
	}
	return u
}

// startOld starts a cluster of a release and fills it.
func startOld(t *testing.T, old release, nodes int) *upgrade {
	t.Helper()
	u := prepareOld(t, old, nodes)
	u.g.start()
	u.furnish()
	return u
}

// reopen ends all nodes and starts this code on their data directories.
func (u *upgrade) reopen(end func(*member)) {
	for _, m := range u.g.nodes {
		end(m)
		m.proc.Program = executable
	}
	u.g.start()
	u.check("the upgrade")
	u.checkBodies()
	u.checkHistory()
}

// restore has the release make a backup, and this code restore it into a new node.
func (u *upgrade) restore(brokerctl string) {
	dir := filepath.Join(u.t.TempDir(), "backup")
	control(u.t, u.old.brokerctl, u.g.nodes[0], "backup", "create", dir)
	u.g.nodes[0].stop()
	u.g = newGroup(u.t, 1)
	u.g.nodes[0].start()
	control(u.t, brokerctl, u.g.nodes[0], "backup", "restore", dir)
	u.check("the restore")
	u.checkBodies()
}

// roll replaces the release node by node as docs/upgrading.md says, while clients use the cluster: no
// confirmed message is lost, and all nodes know the same topology at every step. Then one node goes
// back and forward again, and the upgrade is finished.
func (u *upgrade) roll(brokerctl string) {
	t, g, mqtt := u.t, u.g, testnet.FreeAddress(u.t)
	r := startRolling(t, g, u.old.arguments()...)
	for _, m := range g.nodes {
		r.awaitProgress("the upgrade of " + m.name)
		control(t, brokerctl, m, "nodes", "drain", "--yes")
		m.stop()
		m.set("http.listen", testnet.FreeAddress(t))
		if m.proc.Program = executable; m == g.nodes[0] {
			m.set("mqtt.listen", mqtt)
		}
		m.start()
		control(t, brokerctl, m, "nodes", "resume")
		g.awaitLinks()
		u.check("the upgrade of " + m.name)
		if u.old.mqtt {
			u.applyFiles(brokerctl, m)
		}
		switch e := (estate{g, map[*member]string{m: mqtt}}); {
		case m != g.nodes[0]:
		case u.old.records:
			e.dial(m, "staying", leavingWill)
		case u.old.mqtt:
			keepsWillsToItself(e, m)
		default:
			refusesNewFormats(t, m, mqtt)
		}
	}
	control(t, brokerctl, g.nodes[0], "cluster", "rebalance")
	r.awaitProgress("the downgrade")

	// Back again: the old program works with what the new one has written, or, before 0.3.0, says
	// that it cannot and leaves it alone.
	m := g.nodes[2]
	control(t, brokerctl, m, "nodes", "drain", "--yes")
	m.stop()
	m.proc.Program = u.old.brokerd
	since := m.logSize()
	m.launch()
	if m.settles() {
		t.Log("the old program works with the data of this code")
		g.awaitLinks()
		u.check("the downgrade")
		m.stop()
	} else if text := m.log(since); u.old.mqtt || !strings.Contains(text, "upgrade") {
		t.Errorf("the old program does not work with the data of this code:\n%s", text)
	}
	m.proc.Program = executable
	m.start()
	g.awaitLinks()
	u.check("the second upgrade")

	u.finish(brokerctl)
	if u.old.mqtt {
		estate{group: g}.awaitWills(1, g.nodes...)
	}
	testwait.Until(t, "the audit entry of the last deletion", func() bool {
		out, err := m.ctl("audit", "--kind", "delete")
		return err == nil && strings.Contains(out, fmt.Sprintf("after-%d-2", u.steps-1))
	})
	r.finish()
	u.checkBodies()
	u.checkHistory()
}

// checkHistory fails if a node has taken the upgrade for a rollback or a fork.
func (u *upgrade) checkHistory() {
	for _, m := range u.g.nodes {
		for line := range strings.Lines(m.log(0)) {
			if strings.Contains(line, "older copy") || strings.Contains(line, "another history") || strings.Contains(line, "another node differs") {
				u.t.Errorf("false alarm on %s: %s", m.name, line)
			}
		}
	}
}

// keepsWillsToItself checks that an upgraded node serves MQTT beside older ones, which cannot store
// wills. It leaves a client with a will connected.
func keepsWillsToItself(e estate, m *member) {
	e.t.Helper()
	staying, watcher := e.dial(m, "staying", leavingWill), e.watch(m, "watcher")
	e.publish(staying, "deleted", "here", true)
	e.expect(watcher, "deleted here")
	e.publish(staying, "deleted", "", true)
	e.expect(watcher, "deleted ")
	_ = e.dial(m, "leaving", retainingWill).Close() // nothing is left to send
	e.expect(watcher, "leaving gone")
	e.expect(e.watch(m, "late"), "leaving gone")
	if n := m.metrics()["brokerd_mqtt_wills"]; n != 0 {
		e.t.Errorf("%v wills are stored beside older nodes, want none", n)
	}
}

// refusesNewFormats checks that an upgraded node accepts nothing that its older peers would misread.
func refusesNewFormats(t *testing.T, m *member, mqtt string) {
	t.Helper()
	_, err := m.channel().QueueDeclare("early", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	if err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("declaring a stream: %v, want a refusal that asks for the upgrade", err)
	}
	_, err = m.channel().QueueDeclare("early", true, false, false, false, amqp.Table{"x-overflow": "block-publish"})
	if err == nil || !strings.Contains(err.Error(), "(406)") || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("declaring a queue with block-publish: %v, want a 406 that asks for the upgrade", err)
	}
	for _, command := range []string{"policies set p ^early --set group-by=routing-key", "policies set p ^early --set ack-lease:=1000",
		"limits set vhost / max-publish-rate=1"} {
		if out, err := m.ctl(strings.Fields(command)...); err == nil || !strings.Contains(out, "upgrade") {
			t.Errorf("%s: %s, want a refusal that asks for the upgrade", command, out)
		}
	}
	guest := []byte("guest")
	_, err = testmqtt.Dial(mqtt, wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, ClientID: guest, User: guest, Password: guest})
	if err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("connecting by MQTT: %v, want a refusal that asks for the upgrade", err)
	}
	conn, err := amqp10.Dial(t.Context(), "amqp://guest:guest@"+m.addr, nil)
	if err == nil { // the refusal follows the open frame
		defer conn.Close()
		_, err = conn.NewSession(t.Context(), nil)
	}
	if err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("connecting by AMQP 1.0: %v, want a refusal that asks for the upgrade", err)
	}
}

// settles waits until a launched broker accepts connections, or has ended. It returns whether it
// accepts them.
func (b *broker) settles() bool {
	b.t.Helper()
	up := false
	testwait.Until(b.t, "the node accepts connections or ends", func() bool {
		if !b.running() {
			return true
		}
		conn, err := b.tryDial()
		if err == nil {
			closeQuietly(conn)
			up = true
		}
		return up
	})
	return up
}

// buildRevision builds the programs of a commit of this repository. It skips the test where the
// commit is not in the history.
func buildRevision(t *testing.T, revision string) release {
	t.Helper()
	source := testproc.Checkout(t, revision)
	t.Logf("upgrading from %s (another one with -args -from)", revision)
	old := release{brokerd: goBuild(t, source, "brokerd")}
	has := func(pkg string) bool {
		_, err := os.Stat(filepath.Join(source, "cluster", pkg))
		return err == nil
	}
	if old.mqtt, old.records = has("mqttstore"), has("records"); has("replica") {
		old.brokerctl = goBuild(t, source, "brokerctl")
	}
	return old
}

// arguments returns those of a queue of each type that the release has.
func (r release) arguments() []amqp.Table {
	if r.brokerctl == "" {
		return []amqp.Table{{}}
	}
	return []amqp.Table{{}, {"x-queue-type": "quorum"}}
}

// goBuild builds a command of the module around source and returns the file.
func goBuild(t *testing.T, source, command string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), command)
	if err := testproc.Build(t.Context(), command, file, testproc.Source(source)...); err != nil {
		t.Fatal(err)
	}
	return file
}

// control runs brokerctl against a node.
func control(t *testing.T, brokerctl string, m *member, args ...string) {
	t.Helper()
	begin := time.Now()
	c := exec.CommandContext(t.Context(), brokerctl, append([]string{"--data-dir", m.dir}, args...)...)
	c.Env = testproc.Environment()
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("brokerctl %s on %s: %v\n%s", strings.Join(args, " "), m.name, err, out)
	}
	t.Logf("brokerctl %s on %s took %s", strings.Join(args, " "), m.name, time.Since(begin).Round(time.Millisecond))
}

// upgrade is a topology that has to stay while the program changes.
type upgrade struct {
	t     *testing.T
	g     *group
	old   release
	kept  map[string]amqp.Table // arguments of the queues with messages, by name
	steps int
}

// wideParameter has more values than new input may have.
var wideParameter = "[" + strings.Repeat("7,", 399_999) + "7]"

// unlimited reports whether the release can import definitions, and accepts wideParameter.
func (r release) unlimited() bool { return r.brokerctl != "" && !r.mqtt }

func (u *upgrade) furnish() {
	u.t.Helper()
	if u.old.unlimited() {
		file := filepath.Join(u.t.TempDir(), "wide.json")
		testmust.Succeed(u.t, os.WriteFile(file, []byte(`{"global_parameters":[{"name":"wide","value":`+wideParameter+`}]}`), 0o600))
		control(u.t, u.old.brokerctl, u.g.nodes[0], "definitions", "import", file)
	}
	ops := &again{b: u.g.nodes[0].broker}
	defer ops.close()
	ops.must(u.t, func(ch *amqp.Channel) error {
		if err := ch.ExchangeDeclare("upgrade", amqp.ExchangeTopic, true, false, false, false, nil); err != nil {
			return err
		}
		if err := ch.ExchangeDeclare("upgrade-source", amqp.ExchangeFanout, true, false, false, false, nil); err != nil {
			return err
		}
		if err := ch.ExchangeBind("upgrade", "kept.word", "upgrade-source", false, nil); err != nil {
			return err
		}
		if _, err := ch.QueueDeclare("routed", true, false, false, false, amqp.Table{"x-max-length": int32(1)}); err != nil {
			return err
		}
		return ch.QueueBind("routed", "kept.*", "upgrade", false, nil)
	})
	u.kept = map[string]amqp.Table{}
	for _, m := range u.g.nodes {
		for _, arguments := range u.old.arguments() {
			name := fmt.Sprintf("kept-%d", len(u.kept))
			arguments["x-max-priority"], arguments["x-dead-letter-exchange"] = int32(3), "upgrade"
			u.kept[name] = arguments
			m.led(name, arguments)
			if nacked := m.publishAll(name, 100); nacked > 0 {
				u.t.Fatalf("%s has refused %d messages", name, nacked)
			}
		}
	}
}

// checkBodies takes the messages that the release has stored, and reads its parameter.
func (u *upgrade) checkBodies() {
	u.t.Helper()
	if u.old.unlimited() {
		for _, command := range []string{"definitions export", "parameters list --global -o json"} {
			if out, err := u.g.nodes[0].ctl(strings.Fields(command)...); err != nil || !strings.Contains(strings.Join(strings.Fields(out), ""), wideParameter) {
				u.t.Errorf("%s lacks the parameter: %v, %.200s", command, err, out)
			}
		}
	}
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprint(i))
	}
	for name := range u.kept {
		if got := u.g.nodes[0].takeAll(name); !slices.Equal(got, want) {
			u.t.Errorf("queue %s has %v, want 0 to 99", name, got)
		}
	}
}

// check looks at the topology from each node, changes it by way of each, and looks for the
// messages.
func (u *upgrade) check(after string) {
	u.t.Helper()
	for i, m := range u.g.nodes {
		ops := &again{b: m.broker}
		defer ops.close()
		for name, arguments := range u.kept {
			var q amqp.Queue
			testwait.Until(u.t, "messages in "+name+" after "+after, func() bool { // a quorum queue shows none until it has a leader
				ops.must(u.t, func(ch *amqp.Channel) (err error) {
					q, err = ch.QueueDeclare(name, true, false, false, false, arguments)
					return err
				})
				return q.Messages > 0
			})
			if q.Messages != 100 {
				u.t.Errorf("after %s: queue %s has %d messages on %s, want 100", after, q.Name, q.Messages, m.name)
			}
		}
		ops.must(u.t, func(ch *amqp.Channel) error {
			routed, err := publishMandatory(u.t, ops.conn, "upgrade-source", "kept.word")
			if err == nil && !routed {
				u.t.Errorf("after %s: the bindings are gone on %s", after, m.name)
			}
			return err
		})
		name := fmt.Sprintf("after-%d-%d", u.steps, i)
		ops.must(u.t, func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, nil)
			return err
		})
		other := &again{b: u.g.nodes[(i+1)%len(u.g.nodes)].broker}
		defer other.close()
		other.must(u.t, func(ch *amqp.Channel) error {
			_, err := ch.QueueDelete(name, false, false, false)
			return err
		})
	}
	u.steps++
}
