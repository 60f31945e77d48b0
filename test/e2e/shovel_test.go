//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// shovelValue defines a shovel from a queue. rest holds further keys, such as the destination.
func shovelValue(from, queue, to, rest string) string {
	return fmt.Sprintf(`{"src-uri": %q, "src-queue": %q, "dest-uri": %q, %s}`, from, queue, to, rest)
}

func (m *member) storeParameter(component, name, value string) {
	m.t.Helper()
	conn, done := m.administrator()
	defer done()
	testwait.Until(m.t, "the admin socket", func() bool { return m.clusterNodes() > 0 })
	_, err := adminv1.NewParameterServiceClient(conn).PutParameter(m.t.Context(), &adminv1.PutParameterRequest{
		Parameter: &adminv1.Parameter{Vhost: "/", Component: component, Name: name, Value: value}})
	testmust.Succeed(m.t, err)
}

// awaitLinkState waits for a link in the given state whose status contains a text.
func (m *member) awaitLinkState(state adminv1.LinkState, text string) (found *adminv1.Link) {
	m.t.Helper()
	conn, done := m.administrator()
	defer done()
	var last *adminv1.ListLinksResponse
	defer func() {
		if found == nil {
			m.t.Logf("links: %v", last)
		}
	}()
	testwait.Until(m.t, fmt.Sprint(state, " with ", text), func() bool {
		last, _ = adminv1.NewLinkServiceClient(conn).ListLinks(m.t.Context(), &adminv1.ListLinksRequest{})
		for _, l := range last.GetLinks() {
			if l.GetState() == state && strings.Contains(l.String(), text) {
				found = l
			}
		}
		return found != nil
	})
	return found
}

// awaitShovelled waits for the messages 0 to n-1. Those that are not marked as repeats must be in
// order. It returns how many are marked.
func (c *collected) awaitShovelled(t *testing.T, n int) (marked int) {
	t.Helper()
	testwait.Until(t, fmt.Sprint(n, " messages"), func() bool {
		return c.count() >= n && len(slices.Compact(slices.Sorted(slices.Values(c.bodies())))) >= n
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	last := -1
	for _, d := range c.got {
		switch number, _ := strconv.Atoi(string(d.Body)); {
		case d.Headers["x-shovel-redelivered"] == true:
			marked++
		case number <= last:
			t.Fatalf("message %d came after %d without a mark", number, last)
		default:
			last = number
		}
	}
	return marked
}

// TestShovelWithRabbitMQ sends messages there and back twice: by our shovels, then by RabbitMQ's.
func TestShovelWithRabbitMQ(t *testing.T) {
	t.Parallel()
	r, m := rabbit.Get(t), startGroup(t, 1).nodes[0]
	there, here := r.AddVHost(t, "shovel"), m.url()+"%2F"
	m.led("q0", nil)
	m.led("q4", nil)
	m.publishAll("q0", 2000)
	to := func(queue string) string { return `"dest-add-forward-headers": true, "dest-queue": "` + queue + `"` }
	m.storeParameter("shovel", "push", shovelValue("amqp://", "q0", there, to("q1")))
	m.storeParameter("shovel", "pull", shovelValue(there, "q1", "amqp://", to("q2")))
	r.API(t, "PUT", "parameters/shovel/shovel/pull", `{"value": `+shovelValue(here, "q2", "amqp:///shovel", to("q3"))+`}`, nil)
	r.API(t, "PUT", "parameters/shovel/shovel/push", `{"value": `+shovelValue("amqp:///shovel", "q3", here, to("q4"))+`}`, nil)
	defer r.API(t, "DELETE", "vhosts/shovel", nil, nil) // while the node still has its port
	got := collect(t, m.channel(), "q4", "", true, nil)
	if marked := got.awaitShovelled(t, 2000); marked > 0 {
		t.Errorf("%d repeats without a failure", marked)
	}
	hops := got.got[0].Headers["x-shovelled"].([]any)
	if len(hops) != 4 {
		t.Fatalf("hops: %v", hops)
	}
	for key := range hops[0].(amqp.Table) {
		if hops[3].(amqp.Table)[key] == nil {
			t.Errorf("x-shovelled lacks RabbitMQ's %s: %v", key, hops)
		}
	}

	// RabbitMQ first closes the channel, and then returns the messages.
	m.led("kept", nil)
	m.publishAll("kept", 5)
	m.storeParameter("shovel", "kept", shovelValue("amqp://", "kept", there, `"dest-exchange": "late"`))
	m.awaitLinkState(adminv1.LinkState_LINK_STATE_BLOCKED, "no exchange")
	r.API(t, "PUT", "exchanges/shovel/late", `{"type": "fanout"}`, nil)
	m.awaitLinkState(adminv1.LinkState_LINK_STATE_BLOCKED, "to no queue")
	r.API(t, "POST", "bindings/shovel/e/late/q/q3", `{}`, nil)
	testwait.Until(t, "the kept messages", func() bool { return got.count() >= 2005 })
}

// TestShovelMoves drains, cuts off, suspends and kills the node of a shovel that has messages in
// flight. Both ends are at another broker, which therefore sees every node that runs it.
func TestShovelMoves(t *testing.T) {
	t.Parallel()
	const each, prefetch = 300, 20
	g, far := startGroup(t, 3, withWires), startBroker(t)
	ch, line := far.channel(), testnet.NewProxy(t, far.addr)
	declare(t, ch, "from")
	declare(t, ch, "to")
	got, publisher := collect(t, far.channel(), "to", "", true, nil), newConfirmer(t, far.dial(), each)
	publish := func() {
		for range each {
			publisher.publish("from", fmt.Append(nil, publisher.sent))
		}
		publisher.flush()
	}
	g.nodes[0].storeParameter("shovel", "s", shovelValue(far.url(), "from", "amqp://"+line.Address(),
		fmt.Sprintf(`"dest-queue": "to", "src-prefetch-count": %d`, prefetch)))
	var owner *member
	moved := func(consumers int) {
		t.Helper()
		asked, former := g.nodes[(slices.Index(g.nodes, owner)+1)%3], owner
		testwait.Until(t, "one shovel, on another node", func() bool {
			node := asked.awaitLinkState(adminv1.LinkState_LINK_STATE_RUNNING, "").GetNode()
			owner = g.nodes[slices.IndexFunc(g.nodes, func(m *member) bool { return m.name == node })]
			return owner != former && declare(t, ch, "from").Consumers == consumers
		})
	}
	brokerctl, err := brokerctl()
	testmust.Succeed(t, err)
	moved(1)

	former := owner
	publish()
	control(t, brokerctl, former, "nodes", "drain", "--yes")
	publish()
	moved(1)
	if marked := got.awaitShovelled(t, publisher.sent); marked > 0 {
		t.Errorf("a drain has repeated %d messages", marked)
	}
	control(t, brokerctl, former, "nodes", "resume")

	former = owner
	g.wires.isolate(former)
	moved(1)
	publish()
	got.awaitShovelled(t, publisher.sent)
	// The slow links leave the node time to act on its old metadata.
	since := former.logSize()
	for _, m := range g.nodes {
		if m != former {
			g.wires.mend(m, former)
			g.wires.slow(m, former, 100*time.Millisecond)
		}
	}
	testwait.Until(t, "the node knows that it was given up", func() bool {
		publish()
		got.awaitShovelled(t, publisher.sent)
		return strings.Contains(former.log(since), "took this node for dead")
	})
	g.wires.reunite(former)
	g.awaitLinks()

	former = owner
	former.pause()
	moved(2) // its consumer stays, and takes a window
	others := got.count() + each - prefetch
	publish()
	testwait.Until(t, "the other messages", func() bool { return got.count() >= others })
	former.resume()
	// The repeats of its window may come after the originals, but they precede later messages.
	testwait.Until(t, "its consumer is gone", func() bool { return declare(t, ch, "from").Consumers == 1 })
	publish()
	before := got.awaitShovelled(t, publisher.sent)
	g.awaitLinks()

	line.Stall()
	publish()
	owner.kill()
	line.Drop()
	moved(1)
	if marked := got.awaitShovelled(t, publisher.sent) - before; marked == 0 || marked > prefetch {
		t.Errorf("%d messages are marked, want some, and at most a window", marked)
	}
}

// TestShovelRefusals sets wrong shovels in each way, and looks for their password.
func TestShovelRefusals(t *testing.T) {
	t.Parallel()
	m := newGroup(t, 1).nodes[0]
	m.set("http.listen", testnet.FreeAddress(t))
	m.start()
	uri := "amqp://guest:hunter2@" + m.addr
	m.storeParameter("shovel", "login", shovelValue(uri, "a", uri, `"dest-queue": "b"`))
	shown := m.awaitLinkState(adminv1.LinkState_LINK_STATE_FAILED, "ACCESS_REFUSED").String()
	for cause, value := range map[string]string{
		"malformed":    shovelValue(uri+"x", "a", uri, `"dest-queue": "b"`),
		"unknown key":  shovelValue(uri, "a", uri, `"dest-queu": "b"`),
		"feeds itself": shovelValue(uri, "a", uri, `"dest-queue": "a"`),
	} {
		parameter := `{"vhost": "/", "component": "shovel", "name": "s", "value": ` + value + `}`
		for _, r := range [][3]string{{"PUT", "/api/parameters/shovel/%2F/s", parameter}, {"POST", "/api/definitions", `{"parameters": [` + parameter + `]}`}} {
			answer, err := m.http(r[0], r[1], r[2])
			if shown += answer; !strings.Contains(fmt.Sprint(err), "400") || !strings.Contains(answer, cause) {
				t.Errorf("%s: got %v, want 400 with %q", r[1], err, cause)
			}
		}
		out, err := m.ctl("set_parameter", "shovel", "s", value)
		if shown += out; err == nil || !strings.Contains(out, cause) {
			t.Errorf("set_parameter: got %q, want a failure with %q", out, cause)
		}
	}
	backup, restored := filepath.Join(t.TempDir(), "backup"), startGroup(t, 1).nodes[0]
	_, err := m.ctl("backup", "create", backup)
	testmust.Succeed(t, err)
	if out, err := restored.ctl("backup", "restore", backup, "--vhost", "/", "--as", "copy"); err != nil || !strings.Contains(out, "'login' in vhost 'copy' is stored disabled") {
		t.Errorf("restore: got %v and %q, want a warning that the shovel is disabled", err, out)
	}
	doctor, _ := m.ctl("doctor") // it fails because of the shovel
	for line := range strings.Lines(shown + doctor + m.log(0)) {
		if strings.Contains(line, "hunter2") {
			t.Errorf("the password is in: %s", line)
		}
	}
}

// keepLinksOff checks that shovels and upstreams that a release has stored start only when asked:
// after a rolling upgrade, and after a restore of its backup.
func keepLinksOff(t *testing.T, old release, brokerctl string) {
	g := startOld(t, old, 3).g
	first, last := g.nodes[0], g.nodes[2]
	store := func(m *member, name string) {
		m.storeParameter("shovel", name, shovelValue("amqp://", "kept-0", "amqp://", `"dest-queue": "kept-1"`))
	}
	store(first, "before")
	first.storeParameter("federation-upstream", "up", `{"uri": "amqp:///up"}`)
	control(t, old.brokerctl, first, "set_policy", "f", "^upgrade$", `{"federation-upstream": "up"}`)
	backup := filepath.Join(t.TempDir(), "backup")
	control(t, old.brokerctl, first, "backup", "create", backup)
	for _, m := range g.nodes {
		if m == last {
			store(last, "by-old-node")
			store(first, "by-new-node")
		}
		m.stop()
		m.proc.Program = executable
		m.start()
		g.awaitLinks()
	}
	first.awaitLinkState(adminv1.LinkState_LINK_STATE_DISABLED, "shovels enable by-old-node")
	first.awaitLinkState(adminv1.LinkState_LINK_STATE_DISABLED, "shovels enable by-new-node")
	restored := newGroup(t, 1).nodes[0]
	restored.start()
	control(t, old.brokerctl, restored, "backup", "restore", backup)
	for _, m := range []*member{first, restored} {
		m.awaitLinkState(adminv1.LinkState_LINK_STATE_DISABLED, "brokerctl federation enable up --vhost /")
		m.awaitLinkState(adminv1.LinkState_LINK_STATE_DISABLED, "brokerctl shovels enable before --vhost /")
		ch := m.channel()
		if n := depth(t, ch, "kept-0"); n != 100 {
			t.Errorf("the source has %d of 100 messages", n)
		}
		control(t, brokerctl, m, "shovels", "enable", "before", "--vhost", "/")
		testwait.Until(t, "the enabled shovel", func() bool { return depth(t, ch, "kept-1") == 200 })
	}
}
