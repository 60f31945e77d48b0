//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// everyJob is the uptime by which a node has run each job that only the clock starts. The last is
// the first record of the timeline, after two minutes. The balancer, the sweep of the MQTT stores,
// the comparison of the metadata and the removal of empty groups come within one. A setting brings
// the scrub forward, and fillLogs starts the jobs that go by volume.
const everyJob = 130 * time.Second

// TestClusterWayBack takes three nodes from a release to this code, back, and forward again, while
// clients of all protocols work. Only "upgrade finish" closes the way back. The test starts from
// the last commit of -from.
func TestClusterWayBack(t *testing.T) {
	t.Parallel()
	old := buildRevision(t, (*from)[strings.LastIndexByte(*from, ',')+1:])
	if !old.mqtt {
		t.Skip("the release lacks protocols")
	}
	ctl, err := brokerctl()
	testmust.Succeed(t, err)
	current := release{brokerd: executable, brokerctl: ctl, records: true}

	r := startRoundTrip(t, old)
	r.change("the upgrade", current)
	r.linger(current)
	r.expectWayBack(true)
	r.change("the downgrade", old)
	r.change("the second upgrade", current)
	r.expectWayBack(true)
	r.finish(ctl)
	r.traffic.awaitProgress("after upgrade finish")
	for _, stop := range r.senders {
		stop()
	}
	r.account("at the end")
	r.checkBodies()
	r.checkHistory()
	for name, labels := range r.traffic.sent() {
		t.Logf("%s: %d messages confirmed", name, len(labels))
	}
}

// roundTrip is a cluster under load that changes its release.
type roundTrip struct {
	*upgrade
	traffic *traffic
	senders []func() // each stops one
	// live and backlogs name the senders whose messages a receiver must get. A backlog is read only
	// after a change of the release, so each release reads what the other has stored.
	live, backlogs map[string][]string
}

func startRoundTrip(t *testing.T, old release) *roundTrip {
	r := &roundTrip{upgrade: prepareOld(t, old, 3), traffic: newTraffic(t)}
	tr := r.traffic
	for _, m := range r.g.nodes {
		tr.addresses["amqp"] = append(tr.addresses["amqp"], m.addr)
		for _, listener := range []string{"mqtt", "stomp", "stream", "http"} {
			address := testnet.FreeAddress(t)
			m.set(listener+".listen", address)
			tr.addresses[listener] = append(tr.addresses[listener], address)
		}
		m.set("store.scrub_interval", "20s")
	}
	r.g.start()
	r.furnish()
	r.declareRoutes()
	tr.receive("for-amqp10", "amqp", receiveBy10("for-amqp10"))
	tr.receive("for-stomp", "stomp", receiveBySTOMP("for-stomp"))
	tr.receive("device", "mqtt", receiveByMQTT("device"))
	tr.receive("moved", "amqp", receiveBy091("moved"))
	tr.receive(trafficStream, "stream", receiveByStream)
	r.senders = []func(){tr.send("amqp091", "amqp", sendBy091), tr.send("amqp10", "amqp", sendBy10),
		tr.send("mqtt", "mqtt", sendByMQTT), tr.send("stomp", "stomp", sendBySTOMP), tr.send("stream", "stream", sendByStream)}
	tr.awaitProgress("at the start")
	return r
}

// declareRoutes lets each protocol receive from another. The messages of AMQP 0-9-1 also pass
// through a delayed exchange, expire into a second queue, and are shovelled to a third.
func (r *roundTrip) declareRoutes() {
	t, m, all := r.t, r.g.nodes[0], []string{"amqp091", "amqp10", "mqtt", "stomp"}
	ch := m.channel()
	for _, q := range []struct{ name, kind, key string }{
		{"for-amqp10", "quorum", "mqtt"}, {"for-stomp", "classic", "amqp10"},
		{"classic", "classic", "*"}, {"quorum", "quorum", "*"}, {"twin", "quorum", "*"}, {trafficStream, "stream", "amqp091"},
		{"expired", "quorum", "none"}, {"moved", "classic", "none"}, {"copied", "quorum", "none"},
	} {
		m.led(q.name, amqp.Table{"x-queue-type": q.kind})
		testmust.Succeed(t, ch.QueueBind(q.name, "traffic."+q.key, "amq.topic", false, nil))
	}
	m.led("filler", amqp.Table{"x-queue-type": "quorum", "x-max-length": 1})
	m.led("expiring", amqp.Table{"x-queue-type": "quorum", "x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "expired",
		"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"})
	testmust.Succeed(t, ch.ExchangeDeclare("delayed", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	testmust.Succeed(t, ch.ExchangeBind("delayed", "traffic.amqp091", "amq.topic", false, nil))
	testmust.Succeed(t, ch.QueueBind("expiring", "", "delayed", false, nil))
	for to, source := range map[string]string{"moved": `"src-queue": "expired"`, "copied": `"src-exchange": "amq.topic", "src-exchange-key": "*.stomp"`} {
		control(t, r.old.brokerctl, m, "set_parameter", "shovel", to, fmt.Sprintf(`{"src-uri": "amqp://", %s, "dest-uri": "amqp://", "dest-queue": %q}`, source, to))
	}
	conn := m.dial()
	testwait.Until(t, "the shovel has bound its queue", func() bool {
		routed, err := publishMandatory(t, conn, "amq.topic", "probe.stomp")
		return err == nil && routed
	})
	device := estate{r.g, map[*member]string{m: r.traffic.addresses["mqtt"][0]}}.dial(m, "device", resumingSession)
	testmust.Succeed(t, device.Subscribe(1, "traffic/stomp"))

	r.live = map[string][]string{"for-amqp10": {"mqtt"}, "for-stomp": {"amqp10"}, "device": {"stomp"}, "moved": {"amqp091"}, trafficStream: {"stream"}}
	r.backlogs = map[string][]string{"classic": all, "quorum": all, "twin": all}
	if r.old.records { // earlier shovels read an exchange through an exclusive queue
		r.backlogs["copied"] = []string{"stomp"}
	}
}

// change replaces the program node by node. One node is killed instead of drained, so that the next
// program also meets files that were not closed.
func (r *roundTrip) change(what string, to release) {
	for i, m := range r.g.nodes {
		if i == 1 {
			m.kill()
		} else {
			control(r.t, to.brokerctl, m, "nodes", "drain", "--yes", "--wait", "1m", "--timeout", "2m")
			m.stop()
		}
		if m.install(to); to.records {
			m.set("cluster.auto_balance", "true")
		}
		m.start()
		r.g.awaitLinks()
		r.traffic.awaitProgress("after " + what + " of " + m.name)
	}
	r.check(what)
	r.account("after " + what)
}

// linger gives the background jobs their time, and does what an operator's timers do.
func (r *roundTrip) linger(current release) {
	over := time.After(everyJob)
	control(r.t, current.brokerctl, r.g.nodes[0], "backup", "create", filepath.Join(r.t.TempDir(), "backup"))
	control(r.t, current.brokerctl, r.g.nodes[1], "definitions", "export")
	r.applyFiles(current.brokerctl, r.g.nodes[2])
	r.fillLogs()
	<-over
	r.check("the background jobs")
}

// applyFiles changes a new virtual host by two files, as a deployment does. The second moves a binding,
// and adds a limit with its route. That must work beside older nodes, and leave the way back open.
func (u *upgrade) applyFiles(brokerctl string, m *member) {
	const layout = `{
		"queues": [{"name": %[1]q, "durable": true}, {"name": "dead", "durable": true}],
		"bindings": [{"source": "amq.direct", "destination": %[1]q, "destination_type": "queue", "routing_key": "order"}],
		"policies": [%[2]s]}`
	const limit = `{"name": "limit", "pattern": "^second$", "apply-to": "queues",
		"definition": {"max-length": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"}}`
	vhost, file := "filed-"+m.name, filepath.Join(u.t.TempDir(), "topology.json")
	control(u.t, brokerctl, m, "vhosts", "create", vhost)
	for _, content := range []string{fmt.Sprintf(layout, "first", ""), fmt.Sprintf(layout, "second", limit)} {
		testmust.Succeed(u.t, os.WriteFile(file, []byte(content), 0o600))
		control(u.t, brokerctl, m, "definitions", "apply", file, "--prune", "--vhost", vhost, "--yes")
	}
	control(u.t, brokerctl, m, "definitions", "diff", file, "--prune", "--vhost", vhost)
}

// fillLogs writes more than the Raft logs keep. The nodes then take a snapshot of the metadata, and
// move the backlogs of quorum queues from the journal to the store.
func (r *roundTrip) fillLogs() {
	const metadataMiB, journalMiB = 70, 560
	t, m, filler := r.t, r.g.nodes[0], strings.Repeat("x", 1<<20)
	snapshots := func() []string {
		list, err := filepath.Glob(filepath.Join(m.dir, "*", "snapshots", "*[0-9]"))
		testmust.Succeed(t, err)
		return list
	}
	before := snapshots()
	for i := range 2 * metadataMiB {
		_, err := m.http("PUT", "/api/global-parameters/filler", fmt.Sprintf(`{"value": "%d%s"}`, i, filler[len(filler)/2:]))
		testmust.Succeed(t, err)
	}
	testwait.Until(t, "a snapshot of the metadata", func() bool { return !slices.Equal(snapshots(), before) })
	c := newConfirmer(t, m.dial(), 4)
	for range journalMiB {
		c.publish("filler", []byte(filler))
	}
}

// account fails unless every confirmed message has reached all its receivers.
func (r *roundTrip) account(when string) {
	tr := r.traffic
	for name, senders := range r.live {
		tr.awaitArrival(when, name, senders...)
	}
	for name, senders := range r.backlogs {
		stop := tr.receive(name, "amqp", receiveBy091(name))
		tr.awaitArrival(when, name, senders...)
		stop()
	}
	fresh := "a new reader " + when
	defer tr.receive(fresh, "stream", receiveByStream)()
	tr.awaitArrival("of the stream", fresh, "stream", "amqp091")
}

// install has later starts use a release, without the settings that it does not know.
func (m *member) install(r release) {
	m.proc.Program = r.brokerd
	m.proc.Env = slices.DeleteFunc(m.proc.Env, func(v string) bool {
		return strings.Contains(v, "_SILENCE_TIMEOUT=") || !r.records && (strings.Contains(v, "_WAIT=") || strings.Contains(v, "_AUTO_BALANCE="))
	})
}

func (u *upgrade) expectWayBack(open bool) {
	u.t.Helper()
	for _, m := range u.g.nodes {
		var plan struct {
			Open bool `json:"way_back_open"`
		}
		out, err := m.ctl("upgrade", "plan", "-o", "json")
		if err != nil || json.Unmarshal([]byte(out), &plan) != nil || plan.Open != open {
			u.t.Errorf("upgrade plan on %s: %v, want way_back_open %t:\n%s", m.name, err, open, out)
		}
	}
}

// finish closes the way back. The release must then refuse a node's data, say why, and leave it
// fit for this code.
func (u *upgrade) finish(brokerctl string) {
	control(u.t, brokerctl, u.g.nodes[0], "upgrade", "finish")
	u.expectWayBack(false)
	m := u.g.nodes[2]
	m.stop()
	since := m.logSize()
	m.install(u.old)
	m.launch()
	if code := m.wait(patience); code == 0 || !strings.Contains(m.log(since), "upgrade") {
		u.t.Errorf("after upgrade finish, the old program ends with %d, want a refusal that asks for the upgrade:\n%s", code, m.log(since))
	}
	m.proc.Program = executable
	m.start()
	u.g.awaitLinks()
	u.check("upgrade finish")
}
