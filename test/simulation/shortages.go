package simulation

import (
	"math"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// One node runs short of a resource. These events follow each other, and overlap with all others.
const (
	memoryAlarm part = "memory-alarm"
	diskAlarm   part = "disk-alarm"
	fullDisk    part = "full-disk" // it also refuses writes
)

var shortages = parts{memoryAlarm, diskAlarm, fullDisk}

// shortageEvents returns the shortages in focus. Without a focus, a third of the seeds have some.
func (s scenario) shortageEvents(focus parts) (events []event) {
	rng, kinds := s.random("shortages"), shortages
	if len(focus) > 0 {
		kinds = focus.among(shortages)
	} else if rng.IntN(3) > 0 {
		return nil
	}
	for at := calmStart + upTo(rng, 8*time.Second); at < eventsEnd && len(kinds) > 0; {
		e := event{Part: pick(rng, kinds...), At: at, For: time.Second + upTo(rng, 9*time.Second), Node: rng.IntN(60)}
		events, at = append(events, e), at+e.For+upTo(rng, 12*time.Second)
	}
	return events
}

// shortNode returns the node that e strikes. A full disk prefers one with a classic queue of dead
// letters, because little else is written while the alarm blocks the publishers.
func (w *world) shortNode(e event, nodes []*testcluster.Node) *testcluster.Node {
	var homes []*testcluster.Node
	for _, n := range nodes {
		if running := n.Node(); running != nil && e.Part == fullDisk {
			for q := range running.Broker().State().Queues() {
				if q.Name == letterQueue && q.Group == 0 && running.Broker().State().OnlyOn(q, running.Broker().NodeID()) {
					homes = append(homes, n)
				}
			}
		}
	}
	if len(homes) > 0 {
		nodes = homes
	}
	return nodes[e.Node%len(nodes)]
}

// runShort lets n run short, and meanwhile probes the alarm through some nodes.
func (w *world) runShort(e event, n *testcluster.Node, probed ...*testcluster.Node) {
	resource := "disk"
	// The MiB that are left. Both lists lie below the disk alarm, which comes later in the image.
	low, full := []int64{220, 130}, []int64{40, 0}
	if w.RabbitMode {
		low, full = []int64{62, 45}, []int64{20, 0}
	}
	switch rng := w.random(e); e.Part {
	case memoryAlarm:
		resource = "memory"
		n.UseMemory(1 << 50)
	case diskAlarm: // the broker's own moves go on, or wait
		n.FillDisk(pick(rng, low...) << 20)
	case fullDisk: // the store still deletes, or not even that
		n.FillDisk(pick(rng, full...) << 20)
	}
	if e.For > contract.AlarmTime+probeTime && slices.Contains(w.members(), n) {
		for _, through := range probed {
			w.senders.Go(func() { w.probeAlarm(through, resource) })
		}
	}
	time.Sleep(e.For)
	n.UseMemory(0)
	n.FillDisk(math.MaxInt64)
}

// probeTime is how long the clients of probeAlarm wait.
const probeTime = time.Second

// probeAlarm publishes on one connection, and gets from a queue on another.
func (w *world) probeAlarm(n *testcluster.Node, resource string) {
	time.Sleep(contract.AlarmTime)
	if !slices.Contains(w.members(), n) {
		return
	}
	v := w.newVisitor(binderVHost, "probe")
	p := contract.AlarmProbe{Span: contract.Span{From: w.Now(), To: w.Now() + probeTime}, Node: n.Name, Resource: resource}
	p.Queue = binderVHost + "/" + mainQueue
	_ = v.connect(n, func(c visit) error { // the rule asks for the cause of a failure
		defer time.AfterFunc(probeTime, c.socket.cancel).Stop()
		blocked := c.connection.NotifyBlocked(make(chan amqp.Blocking, 4))
		if err := c.Publish(binderExchange, "probe", false, false, amqp.Publishing{}); err != nil {
			return err
		}
		p.Told = (<-blocked).Reason
		return v.connect(n, func(other visit) error {
			_, _, err := other.Get(mainQueue, false)
			p.Served = err == nil && w.Now() <= p.To
			return err
		})
	})
	w.Locked(func() { w.alarmProbes = append(w.alarmProbes, p) })
}

// checkRestart requires that no message returns when all nodes restart gracefully. A write that a
// full disk has refused must have been repeated by now.
func (w *world) checkRestart() {
	count := func() (sum map[string]uint64) {
		time.Sleep(restTime)
		restored := func(q *adminv1.Queue) bool { return strings.HasSuffix(q.GetVhost(), restoredSuffix) } // their delayed messages still flow
		w.await("returned", func() error {
			r, err := w.admin().ListQueues(w.call(), &adminv1.ListQueuesRequest{})
			if err == nil {
				sum, err = countMessages(slices.DeleteFunc(r.GetQueues(), restored))
			}
			return err
		})
		return sum
	}
	before := count()
	for _, n := range w.members() {
		w.require("process", n.Stop())
		w.require("process", n.Start())
		w.await("health", w.healthy)
	}
	for name, after := range count() {
		w.Judge("returned", after <= before[name], false, "%s had %d messages, and has %d after a graceful restart", name, before[name], after)
	}
}

// restTime lets the messages that are under way arrive, and the counts follow.
const restTime = 3 * time.Second
