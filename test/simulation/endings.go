package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// finish compares the sites once all clients have left, and plays the scenario's ending.
func (p *pair) finish() {
	p.checkHalts()
	p.require("catches up", p.awaitCopy(p.Now()))
	p.await("catches up", p.discardRest)
	p.awaitMirror()
	p.checkRecopies(p.log())
	plays := map[part]func() error{deadStandby: p.loseStandby, wrongSource: p.replaceSource, rolledBack: p.rollBack,
		diskSnapshots: p.startFromSnapshots, removedNode: p.removeNode, nodeDown: p.switchWithoutNode, staleBackup: p.backUpStandby}
	for kind, play := range plays {
		if p.plans(kind) {
			p.require("process", p.Record(incident(kind), play))
			return
		}
	}
	p.deleteAll()
	p.awaitMirror()
}

// discardRest is discardAfterRejoin for the kept copies that have held nothing up, because their queues
// were empty at the comparison. Without a rejoin, the standby must keep none.
func (p *pair) discardRest() error {
	_, other := p.sites()
	n := p.nodesOf(other)[0]
	r, err := standbyAPI(n).GetStandby(p.call(), &adminv1.GetStandbyRequest{})
	return cmp.Or(err, unless(r.GetStandby().GetKeptCount() == 0 || p.discardAfterRejoin(n), "the standby keeps %v", r.GetStandby().GetKept()))
}

var newRole = regexp.MustCompile(`time=(\S+) .*has a new role.* role=(\w+)`)

// checkHalts judges the last acknowledgements before each time that a primary has stopped for a
// switchover. Other nodes may have stopped some round trips before the one that logs it.
func (p *pair) checkHalts() {
	var halts []contract.Span
	for _, m := range newRole.FindAllStringSubmatch(p.log(), -1) {
		t, err := time.Parse(time.RFC3339, m[1])
		p.require("setup", err)
		at := t.Sub(p.Start)
		if last := len(halts) - 1; last >= 0 && at > halts[last].From {
			halts[last].To = min(halts[last].To, at)
		}
		if m[2] == "yielding" {
			halts = append(halts, contract.Span{From: at - 5*time.Millisecond - 6*p.step(), To: at + p.switchTime()})
		}
	}
	var crashed bool // the node that stores the role may end before it logs it
	p.Locked(func() {
		crashed = slices.ContainsFunc(p.Incidents, func(i *contract.Incident) bool { return part(i.Name) == switchover && p.During(i.Span, contract.Crash) })
	})
	p.require("setup", unless(len(halts) > 0 || !p.plans(switchover) || crashed, "no primary has logged that it yields"))
	for _, halt := range halts {
		p.CheckHalt(halt)
	}
}

// holdings counts the messages of each durable queue of a site. Retention goes on, so it leaves
// out the streams that have one.
func (p *pair) holdings(s *site) (map[string]uint64, error) {
	r, err := p.nodesOf(s)[0].Admin().ListQueues(p.call(), &adminv1.ListQueuesRequest{})
	if err != nil {
		return nil, err
	}
	return countMessages(slices.DeleteFunc(r.GetQueues(), func(q *adminv1.Queue) bool {
		return !q.GetDurable() || q.GetExclusive() || p.Lanes[q.GetVhost()].has(retention)
	}))
}

// countMessages fails if a queue is down, as during a change of its leader, because it then has no counts.
func countMessages(list []*adminv1.Queue) (map[string]uint64, error) {
	sum := map[string]uint64{}
	for _, q := range list {
		name := q.GetVhost() + "/" + q.GetName()
		if q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN {
			return nil, fmt.Errorf("the queue %s is down", name)
		}
		sum[name] = q.GetMessagesReady() + q.GetMessagesUnacknowledged() + q.GetMessagesDelayed() + q.GetMessagesDlx()
	}
	return sum, nil
}

// awaitMirror waits until the standby has what the primary has, and returns that.
func (p *pair) awaitMirror() (copied map[string]uint64) {
	primary, other := p.sites()
	p.require("catches up", p.awaitCopy(p.Now()))
	p.await("catches up", func() (err error) {
		want, unknown := p.holdings(primary)
		copied, err = p.holdings(other)
		return cmp.Or(err, unknown, unless(maps.Equal(copied, want), "the standby has %v, and the primary %v", copied, want))
	})
	return copied
}

// keepsakeTTL runs out while the standby is on its own.
const keepsakeTTL = 12 * time.Second

// leaveKeepsake gives the standby a new queue with a message that will expire. The function that it
// returns requires that the standby is unchanged.
func (p *pair) leaveKeepsake() (check func()) {
	const name = "keepsake"
	d := definitions{}
	d.queue("/", name, topicExchange, object{"x-queue-type": pick(p.random(name), queues...), "x-message-ttl": keepsakeTTL.Milliseconds()})
	p.load(d)
	c, err := p.cluster.DialAMQP(p.members()[0].URL())
	p.require("setup", err)
	ch, err := c.Channel()
	p.require("setup", err)
	p.require("setup", errors.Join(ch.Tx(), ch.Publish("", name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}), ch.TxCommit(), c.Close()))
	before := p.awaitMirror()
	return func() {
		_, other := p.sites()
		var after map[string]uint64
		err := eventually(func() (err error) {
			after, err = p.holdings(other)
			return err
		})
		p.Judge("still", maps.Equal(before, after), false, "the standby had %v, and has %v: %v", before, after, err)
	}
}

// feeding returns the queues of the primary that keep something for a standby.
func (p *pair) feeding() (names []string) {
	for _, n := range p.members() {
		for q := range n.Broker().State().AllQueues() {
			if e := n.Broker().QueueEngine(q.ID); e != nil && e.StandbySource().Feeding() {
				names = append(names, q.VHost+"/"+q.Name)
			}
		}
	}
	return names
}

// forgetTime is how long a primary may remember a standby that does not ask.
const forgetTime = time.Minute + time.Second

func (p *pair) loseStandby() error {
	check := p.leaveKeepsake()
	p.Judge("feeds", len(p.feeding()) > 0, false, "no queue feeds the standby")
	heal := p.cut(nil)
	time.Sleep(forgetTime)
	p.Judge("feeds", len(p.feeding()) == 0, false, "%v still feed a dead standby", p.feeding())
	check()
	heal()
	p.awaitMirror()
	return nil
}

// killPrimary returns the nodes that it has ended.
func (p *pair) killPrimary() []*testcluster.Node {
	for _, n := range p.members() {
		n.Kill()
	}
	return p.members()
}

func (p *pair) replaceSource() error {
	defer p.leaveKeepsake()()
	founder := p.killPrimary()[0]
	founder.Config.DataDir = p.t.TempDir()
	if err := founder.Start(); err != nil {
		return err
	}
	if err := p.putUser(founder); err != nil {
		return err
	}
	time.Sleep(keepsakeTTL)
	_, other := p.sites()
	p.Judge("still", p.follow(p.nodesOf(other)[0]) != nil, false, "the standby has agreed to follow another cluster")
	time.Sleep(restTime)
	return founder.Stop()
}

// snapshot copies all disks of the primary. The function that it returns starts the primary from them.
func (p *pair) snapshot() (restore func()) {
	old := map[*testcluster.Node]string{}
	for _, n := range p.killPrimary() {
		dir, err := n.CopyData()
		p.require("setup", err)
		old[n] = dir
	}
	p.require("process", p.cluster.StartAll(p.members()...))
	p.settle()
	return func() {
		p.require("process", p.Record(incident(killAll), func() error {
			for _, n := range p.killPrimary() {
				n.Config.DataDir = old[n]
				n.SyncDisk() // what it has not synced was in other files
			}
			return p.cluster.StartAll(p.members()...)
		}))
	}
}

func (p *pair) rollBack() error {
	restore := p.snapshot()
	defer p.leaveKeepsake()()
	restore()
	// It goes on, so that its log soon is as long as it was.
	for i := range keepsakeTTL / time.Second {
		d := definitions{}
		d.bind(binderVHost, binderExchange, i.String(), "queue", mainQueue)
		p.load(d)
		time.Sleep(time.Second)
	}
	return nil
}

var recopied = regexp.MustCompile(`a queue is copied again.* vhost=(\S+).*`)

// checkRecopies requires a cause for each copy that was replaced. A former primary has not stored its
// transient messages, so its restart leaves holes in their queues, and in those of their links. A standby
// that is interrupted between a deleted queue and its successor reports the successor's copy as gone. A former
// primary stores what its full disk has refused only in its first round as a standby.
func (p *pair) checkRecopies(log string) {
	const firstRound = 2 * time.Second
	restarts := parts{kill, killAll, powerCut, blackout, restart, laggingPowerCut, laggingBlackout}
	var restarted, atOnce bool
	p.Locked(func() {
		for _, i := range p.Incidents {
			if part(i.Name) == switchover {
				restarted = restarted || p.during(contract.Span{From: i.From, To: contract.Never}, restarts...)
				atOnce = atOnce || p.during(contract.Span{From: i.To, To: i.To + firstRound}, restarts...)
			}
		}
	})
	again := recopied.FindAllStringSubmatch(log, -1)
	unexplained := slices.ContainsFunc(again, func(m []string) bool {
		lane := p.Lanes[strings.TrimSuffix(m[1], upstreamSuffix)]
		_, queue, _ := strings.Cut(m[0], " queue=")
		holes := restarted && lane.has(transient) || atOnce && strings.Contains(log, `their publishers were told" queue=`+queue+" ")
		successor := lane.has(deletions) && strings.HasSuffix(m[0], "its copy is gone\" vhost="+m[1]+" queue="+secondQueue)
		return !holes && !successor
	})
	p.Judge("copied again", len(again) == 0, p.plans(rejoin) || (len(again) > 0 && !unexplained), "%q", again)
}
