//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// diskFault breaks a disk and mends it. says is how the node describes it.
type diskFault struct {
	begin, end func(*testdisk.Disk) error
	says       string
}

var (
	hanging = diskFault{(*testdisk.Disk).Freeze, (*testdisk.Disk).Thaw, "hangs"}
	failing = diskFault{(*testdisk.Disk).Fail, (*testdisk.Disk).Mend, "fails"}
)

// diskGroup is a cluster whose first node, the victim, has a disk of its own, and leads the quorum
// queue "old".
type diskGroup struct {
	*group
	disk   *testdisk.Disk
	victim *member
	http   []string
	// confirmed has the bodies that each queue must deliver.
	confirmed map[string][]string
	sent      int
}

// startDiskGroup puts the victim's data directory on the disk, or only that part of it.
func startDiskGroup(t *testing.T, nodes int, part string, edit func(*diskGroup)) *diskGroup {
	g := &diskGroup{disk: testdisk.New(t), confirmed: map[string][]string{}}
	g.group = newGroup(t, nodes)
	g.victim = g.nodes[0]
	t.Cleanup(func() { g.check(g.disk.Thaw()); g.check(g.disk.Mend()) }) // before the nodes are killed
	for _, m := range g.nodes {
		g.http = append(g.http, testnet.FreeAddress(t))
		m.set("http.listen", g.http[m.index])
	}
	own := filepath.Join(g.disk.Path, "data")
	if edit(g); part == "" {
		g.victim.keepIn(own)
	}
	g.start()
	if part != "" { // a new data directory must be empty
		g.check(os.Mkdir(own, 0o750))
		g.check(os.Symlink(own, filepath.Join(g.victim.dir, part)))
	}
	g.check(g.victim.channel().ExchangeDeclare("events", "fanout", true, false, false, false, nil))
	g.subscribe(g.victim, "old")
	g.publish(g.victim)
	return g
}

func (g *diskGroup) check(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// eventually repeats f, with a channel of a node, until it succeeds.
func (g *diskGroup) eventually(via *member, f func(*amqp.Channel) error) {
	g.t.Helper()
	ch := again{b: via.broker}
	defer ch.close()
	ch.must(g.t, f)
}

// subscribe binds a new quorum queue to the exchange.
func (g *diskGroup) subscribe(via *member, queue string) {
	g.t.Helper()
	g.eventually(via, func(ch *amqp.Channel) error {
		if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
			return err
		}
		return ch.QueueBind(queue, "", "events", false, nil)
	})
	g.confirmed[queue] = nil
}

// send publishes a new message to the exchange.
func (g *diskGroup) send(ch *amqp.Channel) (body string, _ *amqp.DeferredConfirmation, err error) {
	g.sent++
	body = fmt.Sprint(g.sent)
	if err := ch.Confirm(false); err != nil {
		return "", nil, err
	}
	c, err := ch.PublishWithDeferredConfirm("events", "", false, false, amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent})
	return body, c, err
}

// publish sends messages until one is confirmed.
func (g *diskGroup) publish(via *member) {
	g.t.Helper()
	g.eventually(via, func(ch *amqp.Channel) error {
		body, c, err := g.send(ch)
		if err != nil {
			return err
		}
		return g.await(body, c)
	})
}

// await waits for the answer to a message, and notes it if it is confirmed.
func (g *diskGroup) await(body string, c *amqp.DeferredConfirmation) error {
	g.t.Helper()
	if testwait.Closed(g.t, "the answer to message "+body, c.Done()); !c.Acked() {
		return fmt.Errorf("message %s is not confirmed", body)
	}
	for queue := range g.confirmed {
		g.confirmed[queue] = append(g.confirmed[queue], body)
	}
	return nil
}

// verify requires that the queues deliver all that was confirmed.
func (g *diskGroup) verify(via *member) {
	g.t.Helper()
	for queue, want := range g.confirmed {
		got := collect(g.t, via.channel(), queue, "", true, nil)
		testwait.Until(g.t, fmt.Sprintf("%s to deliver %v", queue, want), func() bool {
			return !slices.ContainsFunc(want, func(body string) bool { return !slices.Contains(got.bodies(), body) })
		})
	}
}

// get returns the status and body of a node's HTTP answer, or the error.
func (g *diskGroup) get(m *member, path string) string {
	r, err := (&http.Client{Timeout: patience}).Get("http://guest:guest@" + g.http[m.index] + path)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return fmt.Sprint(r.StatusCode, " ", string(body), err)
}

// awaitText waits until the result of ask matches a regular expression.
func (g *diskGroup) awaitText(pattern string, ask func() string) {
	g.t.Helper()
	var last string
	defer func() {
		if g.t.Failed() {
			g.t.Logf("the last answer: %.2000s", last)
		}
	}()
	testwait.Until(g.t, pattern, func() bool { last = ask(); return regexp.MustCompile(pattern).MatchString(last) })
}

// awaitNamed waits until the victim, and the node via, show what is wrong.
func (g *diskGroup) awaitNamed(via *member, part string, f diskFault) {
	g.t.Helper()
	named := "the disk of " + regexp.QuoteMeta(filepath.Join(g.victim.dir, part)) + `\S* ` + f.says
	g.awaitText("^503 .*"+named, func() string { return g.get(g.victim, "/health/ready") })
	g.awaitText(`\nbrokerd_unfit\{cause="disk",reason="`+named+`.*\} 1\n`, func() string { return g.get(g.victim, "/metrics") })
	g.awaitText(`"unfit":"`+named, func() string { return g.get(via, "/api/brokerd/cluster") }) // for the page
	for _, m := range slices.Compact([]*member{via, g.victim}) {
		for _, command := range []string{"health", "doctor"} {
			g.awaitText("(?s)^exit status .*"+named, func() string {
				out, err := m.ctl(command, "--output", "json")
				return fmt.Sprint(err, " ", out)
			})
		}
	}
}

func (g *diskGroup) leadMetadata(m *member) {
	g.t.Helper()
	g.awaitText("^<nil>", func() string {
		out, err := m.ctl("cluster", "transfer-leader", m.name)
		return fmt.Sprint(err, out)
	})
}

func (g *diskGroup) awaitReady() {
	g.t.Helper()
	g.awaitText("^200 ", func() string { return g.get(g.victim, "/health/ready") })
}

func impatient(g *diskGroup) { g.victim.set("store.stall_timeout", "3s") }

// logOnDisk makes the victim's log hang with its data.
func logOnDisk(g *diskGroup) {
	impatient(g)
	g.victim.proc.LogFile = filepath.Join(g.disk.Path, "log")
}

// TestBadDiskInCluster requires that the other nodes take over, that all say why, and that the node
// returns by itself with all that it has missed.
func TestBadDiskInCluster(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault  diskFault
		leader int    // of the metadata
		part   string // of the data directory that is on the disk
		edit   func(*diskGroup)
	}{
		"the leader hangs":            {hanging, 0, "", logOnDisk},
		"a follower hangs":            {hanging, 1, "", impatient},
		"the leader fails":            {failing, 0, "", impatient},
		"only the quorum queues hang": {hanging, 0, "replicas", impatient},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := startDiskGroup(t, 3, c.part, c.edit)
			other := g.nodes[2]
			g.leadMetadata(g.nodes[c.leader])
			dismissed := make(chan struct{})
			closed := g.victim.dial().NotifyClose(make(chan *amqp.Error, 1))
			go func() { <-closed; close(dismissed) }()

			g.check(c.fault.begin(g.disk))
			began := time.Now()
			g.publish(other)
			g.subscribe(other, "new")
			g.publish(other)
			t.Logf("quorum queues and declares work after %v", time.Since(began))
			g.awaitNamed(other, c.part, c.fault)
			if out, _ := g.victim.ctl("doctor"); strings.Contains(out, "start the nodes") { // it exits with 1
				t.Errorf("the unfit node blames the others:\n%s", out)
			}
			testwait.Closed(t, "the node to dismiss its client", dismissed)
			if conn, err := g.victim.tryDial(); err == nil {
				closeQuietly(conn)
				t.Error("the unfit node takes a client")
			}

			g.check(c.fault.end(g.disk))
			g.awaitReady()
			g.publish(g.victim)
			g.nodes[1].kill() // the victim's replicas and its vote are needed now
			g.subscribe(g.victim, "last")
			g.publish(g.victim)
			g.verify(g.victim)
		})
	}
}

// TestBadDiskAlone requires that a single node keeps its clients, names the disk, and goes on when
// that works again.
func TestBadDiskAlone(t *testing.T) {
	t.Parallel()
	for _, fault := range []diskFault{hanging, failing} {
		t.Run(fault.says, func(t *testing.T) {
			t.Parallel()
			g := startDiskGroup(t, 1, "", impatient)
			ch := g.victim.channel()
			declare(t, ch, "classic")
			g.check(ch.QueueBind("classic", "", "events", false, nil))
			g.confirmed["classic"] = nil

			g.check(fault.begin(g.disk))
			body, confirm, err := g.send(ch)
			g.check(err)
			declaring, declared := g.victim.channel(), make(chan error, 1)
			go func() { declared <- declaring.ExchangeDeclare("meanwhile", "fanout", true, false, false, false, nil) }()
			g.awaitNamed(g.victim, "", fault)
			if confirm.Acked() || ch.IsClosed() {
				t.Errorf("confirmed without a disk: %v; channel closed: %v", confirm.Acked(), ch.IsClosed())
			}

			g.check(fault.end(g.disk))
			g.awaitReady()
			if err := g.await(body, confirm); err != nil && fault.says == hanging.says { // after an error it may be nacked
				t.Error(err)
			}
			g.check(<-declared)
			g.subscribe(g.victim, "new")
			g.publish(g.victim)
			g.victim.kill()
			g.victim.start()
			g.verify(g.victim)
		})
	}
}

// TestSlowDisk stalls the disk of the leader again and again, for longer than Raft's timeouts but not
// for store.stall_timeout. A busy machine may cause an election, but not each stall.
// The node would otherwise hand over of its own accord, so it is set never to count as slow.
func TestSlowDisk(t *testing.T) {
	t.Parallel()
	g := startDiskGroup(t, 3, "", func(g *diskGroup) { g.victim.set("cluster.slow_margin", "0") })
	other := g.nodes[2]
	g.leadMetadata(g.victim)
	term := func(m *member, label string) int {
		found := regexp.MustCompile(`\nrabbitmq_raft_term\{` + label + `.*\} (\d+)`).FindStringSubmatch(g.get(m, "/metrics/per-object"))
		if found == nil {
			t.Fatalf("no term with %s", label)
		}
		n, err := strconv.Atoi(found[1])
		g.check(err)
		return n
	}
	const stalls, ofMetadata, ofQueue = 3, `module="rabbit_khepri"`, `queue="old"`
	// A confirm needs only one follower, so the other one may not have started its member yet.
	before := map[string]int{ofMetadata: term(g.victim, ofMetadata), ofQueue: term(g.victim, ofQueue)}
	for i := range stalls {
		g.check(g.disk.Freeze())
		thawed := make(chan error, 1)
		time.AfterFunc(3*time.Second, func() { thawed <- g.disk.Thaw() })
		if i%2 == 0 {
			g.publish(other)
		}
		g.subscribe(other, fmt.Sprint("queue", i))
		g.check(<-thawed)
	}
	for label, was := range before {
		if elections := term(other, label) - was; elections > 1 {
			t.Errorf("%s: %d elections in %d stalls", label, elections, stalls)
		}
	}
	if strings.Contains(g.victim.log(0), "this node is unfit") {
		t.Error("the node has taken its slow disk for a hung one")
	}
	g.publish(g.victim)
	g.verify(g.victim)
}
