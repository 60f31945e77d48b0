//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire10"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// journey takes random messages through a trial, a migration and the way back.
type journey struct {
	*trial
	random *rand.Rand
	queues []string
	sent   int
	owed   map[string]map[string]specimen // confirmed and not yet consumed, by queue and id
}

var journeyID = regexp.MustCompile(`id-\d{6}`)

func newJourney(tr *trial) *journey {
	return &journey{trial: tr, random: testwait.Rand(tr.t), owed: make(map[string]map[string]specimen)}
}

func (j *journey) addQueue(at *testrabbit.Server, name string, args amqp.Table) {
	j.connect(at.URI("/")).withClose(func(c *migrationClient) { c.declare(name, args) })
	j.owed[name] = make(map[string]specimen)
	if args["x-queue-type"] != "stream" {
		j.queues = append(j.queues, name)
	}
}

// publish sends each specimen to one of the queues, in random order. Any error fails the test.
func (j *journey) publish(at doors, specimens []specimen, queues ...string) {
	j.t.Helper()
	for _, i := range j.random.Perm(len(specimens)) {
		j.sent++
		s, queue, id := specimens[i], queues[j.random.IntN(len(queues))], fmt.Sprintf("id-%06d", j.sent)
		if err := s.send(at, queue, id); err != nil {
			j.t.Fatalf("publishing %s to %s: %v", s.name, queue, err)
		}
		j.owed[queue][id] = s
	}
}

// take091 consumes the first message of a queue, if it has one.
func (j *journey) take091(at doors, queue string) error {
	return withChannel(at, func(ch *amqp.Channel) error {
		d, ok, err := ch.Get(queue, false)
		if !ok {
			return err
		}
		delete(j.owed[queue], string(journeyID.Find(d.Body)))
		return d.Ack(false)
	})
}

// take10 consumes the first message of a queue, which must have one, and checks that it is whole.
func (j *journey) take10(at doors, queue string) error {
	c, err := test10.Dial(at.amqp, "guest")
	if err != nil {
		return err
	}
	defer c.Close()
	handle, err := c.Attach(wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: "/queues/" + queue}, Target: new(wire10.Terminus)})
	if err != nil {
		return err
	}
	c.Flow(handle, 0, 1, false)
	delivery, message, err := c.Receive()
	if err != nil {
		return err
	}
	id := string(journeyID.Find(message))
	if s := j.owed[queue][id]; s.encode != nil && content10(j.t, message) != content10(j.t, s.encode(id)) {
		j.t.Errorf("%s of %s has become\n%q, want the content of\n%q", s.name, queue, message, s.encode(id))
	}
	delete(j.owed[queue], id)
	c.Settle(delivery, delivery, wire10.State{Code: wire10.CodeAccepted})
	c.Out = (&wire10.Detach{Handle: handle, Closed: true}).Append(c.Out, 0)
	_, err = c.Await(wire10.CodeDetach)
	return err
}

// settle consumes all that is owed at RabbitMQ. It tries the ways in turn, because RabbitMQ can
// deliver some messages over only one protocol.
func (j *journey) settle(at doors, ways ...func(doors, string) error) {
	c := j.connect("amqp://guest:guest@" + at.amqp)
	defer c.close()
	for _, queue := range j.queues {
		for progress := time.Now(); len(j.owed[queue]) > 0 && time.Since(progress) < patience; {
			for _, take := range ways {
				testwait.Until(j.t, "the last consumer has gone", func() bool {
					q, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
					return err == nil && q.Consumers == 0
				})
				if depth(j.t, c.Channel, queue) > 0 && take(at, queue) == nil {
					progress = time.Now()
					break
				}
			}
		}
	}
	for queue, lost := range j.owed {
		for _, id := range slices.Sorted(maps.Keys(lost)) {
			j.t.Errorf("%s has lost %s: %s", queue, id, lost[id].name)
		}
	}
	j.t.Logf("%d messages were confirmed", j.sent)
}

// missingIn returns what is owed and not in a stream. The stream protocol converts nothing.
func (j *journey) missingIn(at doors, stream string) map[string]specimen {
	const credit = 10_000
	chunks, missing := make(chan []string, credit), maps.Clone(j.owed[stream])
	c, err := streamclient.Dial(j.t.Context(), at.stream, streamclient.Options{Timeout: patience,
		Delivered: func(_ uint8, _ ws.Chunk, entries []byte) { chunks <- journeyID.FindAllString(string(entries), -1) }})
	testmust.Succeed(j.t, err)
	defer c.Close()
	testmust.Succeed(j.t, c.Subscribe(0, stream, ws.Start{Kind: ws.FromFirst}, credit, nil))
	for len(missing) > 0 {
		select {
		case ids := <-chunks:
			maps.DeleteFunc(missing, func(id string, _ specimen) bool { return slices.Contains(ids, id) })
		case <-time.After(patience):
			return missing
		}
	}
	return nil
}

// endTrial checks that the trial has replayed messages, and clears it.
func (j *journey) endTrial(least int) {
	out := j.run("migrate", "trial", "stop")
	if v := j.verdict(); v.Replayed < least || v.Misrouted+v.Unexplained+v.Refused > 0 || j.traced() > 0 {
		j.t.Errorf("want at least %d copies without a difference:\n%s", least, out)
	}
	j.run("migrate", "trial", "clear", "--yes")
}

// finish ends the migration, and checks that the messages are here.
func (j *journey) finish() {
	j.run("migrate", "finish", "--wait", "4m")
	j.here().withClose(func(c *migrationClient) {
		for queue, owed := range j.owed {
			if n := depth(j.t, c.Channel, queue); n < len(owed) {
				j.t.Errorf("%s has %d of %d messages after the finish", queue, n, len(owed))
			}
		}
	})
}

// guillotine is a proxy that ends connections just as RabbitMQ delivers a message of a journey.
type guillotine struct {
	address string
	armed   atomic.Bool
	cuts    atomic.Int64

	worn     map[string]specimen // the messages of wornQueue
	wornCuts atomic.Int64        // the cuts at one of those
}

func newGuillotine(t *testing.T, target string, worn map[string]specimen) *guillotine {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testmust.Succeed(t, err)
	g := &guillotine{address: listener.Addr().String(), worn: worn}
	var work sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		work.Wait()
	})
	work.Go(func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			work.Go(func() { g.serve(t, near, target) })
		}
	})
	return g
}

func (g *guillotine) serve(t *testing.T, near net.Conn, target string) {
	var forward sync.WaitGroup
	defer forward.Wait()
	defer near.Close()
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	defer context.AfterFunc(t.Context(), func() { _ = far.Close() })()
	forward.Go(func() {
		_, _ = io.Copy(far, near) // either end may close
		_ = far.Close()
	})
	for b := make([]byte, 64<<10); err == nil; {
		var n int
		n, err = far.Read(b)
		if g.armed.Load() && journeyID.Match(b[:n]) {
			g.cuts.Add(1)
			if _, worn := g.worn[string(journeyID.Find(b[:n]))]; worn {
				g.wornCuts.Add(1)
			}
			return
		}
		_, _ = near.Write(b[:n]) // after an error, forward closes far
	}
}

// wornQueue is a quorum queue with a delivery limit of 20, which meets more cuts than that.
const wornQueue = "worn"

func (j *journey) limitWornQueue(limit int) {
	j.old.API(j.t, "PUT", "policies/%2F/limit", map[string]any{"pattern": wornQueue, "apply-to": "queues", "priority": 1,
		"definition": map[string]int{"delivery-limit": limit}}, nil)
}

// wearOut has the transfer of wornQueue cut. The other queues rest, because they have no consumer here.
// The operator keeps repeating the start, and raises the limit only when the migration asks for it.
func (j *journey) wearOut(g *guillotine, cuts int64, start []string) {
	consumer := j.here()
	defer consumer.close()
	consumer.subscribe(wornQueue, nil)
	var raised bool
	for n := int64(0); n < cuts; n = g.wornCuts.Load() {
		var due int64
		j.until(fmt.Sprint("cut ", n+1, " of one queue"), func() bool {
			if g.cuts.Load() >= due {
				j.run(start...)
				due = g.cuts.Load() + 4 // the cut of a stream on the same connection can end the attempt
			}
			if !raised && strings.Contains(j.run("migrate", "status"), "raise the limit") {
				j.t.Logf("the transfer has stopped after %d cuts", g.wornCuts.Load())
				j.awaitWornQueue()
				j.limitWornQueue(200)
				j.run(start...) // imports the policy
				raised = true
			}
			return g.wornCuts.Load() > n
		})
	}
	if !raised {
		j.t.Errorf("the transfer has gone on through %d cuts", cuts)
	}
}

func (j *journey) awaitWornQueue() {
	old := j.there()
	defer old.close()
	j.until("RabbitMQ still has all messages", func() bool { return depth(j.t, old.Channel, wornQueue) == len(j.owed[wornQueue]) })
}

// migrate starts the migration. Before a message has arrived, it cuts the transfer of one queue a
// number of times, and then those of all queues as often.
func (j *journey) migrate(cuts int64, flags ...string) {
	g := newGuillotine(j.t, j.old.AMQP, maps.Clone(j.owed[wornQueue]))
	g.armed.Store(true)
	defer g.armed.Store(false)
	start := append([]string{"migrate", "start", "--from", j.from, "--amqp", "amqp://" + g.address}, flags...)
	j.run(start...)
	if cuts == 0 {
		return
	}
	j.wearOut(g, cuts, start)
	// A classic queue has no delivery limit, so its transfer goes on when the others have stopped.
	_, _ = j.try("migrate", "finish", "--wait", "1ms") // it cannot end yet
	before := g.cuts.Load()
	for n := range cuts {
		j.until(fmt.Sprint("cut ", n+1), func() bool { return g.cuts.Load() > before+n })
	}
	j.t.Logf("after %d cuts, %d of them of one queue:\n%s", g.cuts.Load(), g.wornCuts.Load(), j.run("migrate", "status"))
	if moved := j.status().Moved - len(j.owed["log"]); moved > 0 { // the stream has a port of its own
		j.t.Errorf("%d messages have passed the cuts", moved)
	}
}

// TestMigrationJourney has messages of all protocols and types, and a RabbitMQ 4 with its defaults.
func TestMigrationJourney(t *testing.T) {
	t.Parallel()
	for _, cuts := range []int64{0, 30} {
		t.Run(fmt.Sprint("cuts=", cuts), func(t *testing.T) {
			rabbit, there := rabbitOfAllProtocols(t)
			here := doors{mqtt: testnet.FreeAddress(t), stomp: testnet.FreeAddress(t), stream: testnet.FreeAddress(t)}
			j := newJourney(newTrial(t, 1, []*testrabbit.Server{rabbit}, "mqtt.listen", here.mqtt, "stomp.listen", here.stomp, "stream.listen", here.stream))
			here.amqp = j.nodes[0].addr
			j.addQueue(rabbit, "classic", nil)
			j.addQueue(rabbit, "quorum", quorumType)
			j.addQueue(rabbit, wornQueue, quorumType)
			j.addQueue(rabbit, "log", streamType)
			traceable := slices.Concat(specimens091(), specimensOfMQTT(), specimensOfSTOMP())
			all := slices.Concat(traceable, specimens10())

			j.begin()
			j.awaitTraced(1)
			j.publish(there, traceable, j.queues...)
			j.publish(there, specimensOfStreams(t), "log")
			for _, queue := range slices.Repeat(j.queues, 10) {
				testmust.Succeed(t, j.take091(there, queue))
			}
			j.until("all copies are replayed", func() bool { return j.verdict().Replayed == len(traceable) })
			late := j.connect10(there.amqp)
			j.awaitTraced(0)
			j.publish(there, all, j.queues...)
			late.close()
			j.endTrial(len(traceable))

			j.migrate(cuts)
			j.finish()
			if missing := j.missingIn(here, "log"); len(missing) > 0 {
				t.Errorf("the stream lacks %d messages after the finish", len(missing))
			}
			j.publish(here, all, j.queues...)
			j.publish(here, specimensOfStreams(t), "log")
			j.run("migrate", "back", "--to", j.from, "--wait", "4m")
			j.owed["log"] = j.missingIn(there, "log")
			j.settle(there, j.take10, j.take091)
		})
	}
}

// TestMigrationJourneyOfMirroredQueues has three nodes of RabbitMQ 3, with clients at each of
// them, and a transfer that is cut 30 times.
func TestMigrationJourneyOfMirroredQueues(t *testing.T) {
	t.Parallel()
	nodes := testrabbit.NewCluster(t, 3, testrabbit.Options{Version: testrabbit.V3})
	j := newJourney(newTrial(t, 1, nodes))
	j.old.API(t, "PUT", "policies/%2F/ha", `{"pattern": "", "apply-to": "queues", "definition": {"ha-mode": "all", "ha-sync-mode": "automatic"}}`, nil)
	for i, node := range nodes {
		j.addQueue(node, fmt.Sprint("mirrored", i), nil)
	}
	j.addQueue(nodes[1], "quorum", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 20})
	j.limitWornQueue(20)
	j.addQueue(nodes[2], wornQueue, quorumType)
	j.awaitMirrors()

	j.begin()
	j.awaitTraced(len(nodes))
	for _, node := range nodes {
		at := doors{amqp: node.AMQP}
		j.publish(at, specimens091(), j.queues...)
		for _, queue := range slices.Repeat(j.queues, 2) {
			testmust.Succeed(t, j.take091(at, queue))
		}
	}
	j.endTrial(j.sent)

	j.migrate(30, "--quorum", "mirrored")
	j.finish()
	j.publish(doors{amqp: j.nodes[0].addr}, specimens091(), j.queues...)
	j.run("migrate", "back", "--to", j.from, "--wait", "4m")
	j.awaitMirrors()
	j.settle(doors{amqp: nodes[2].AMQP}, j.take091)
}

func (j *journey) awaitMirrors() {
	j.t.Helper()
	for _, queue := range j.queues {
		j.until(queue+" has two mirrors", func() bool {
			var q struct {
				Mirrors []string `json:"synchronised_slave_nodes"`
			}
			j.old.API(j.t, "GET", "queues/%2F/"+queue, nil, &q)
			return len(q.Mirrors) == 2 || !strings.HasPrefix(queue, "mirrored")
		})
	}
}
