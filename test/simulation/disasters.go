package simulation

import (
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// startFromSnapshots takes the primary back in time. No definition has changed meanwhile, and new
// messages get the offsets of the lost ones.
func (p *pair) startFromSnapshots() error {
	n := pick(p.random(diskSnapshots), p.members()...)
	h := p.newHoard(n)
	h.fill(n, 0)
	p.awaitMirror() // or the standby could not tell the virtual host from a later one of its name
	restore := p.snapshot()
	h.fill(n, 0)
	h.fill(n, hoardDelay)
	p.awaitMirror()
	heal := func() {}
	if h.rng.IntN(2) == 0 { // the primary is ahead again when the standby sees it
		heal = p.cut(nil)
	}
	restore()
	p.await("health", p.healthy)
	h.fill(n, 0)
	heal()
	return p.handBack(diskSnapshots, h)
}

// removeNode loses a node of the primary for good.
func (p *pair) removeNode() error {
	lost, others := p.victim(removedNode)
	h := p.newHoard(lost)
	h.fill(lost, 0)
	h.fill(lost, hoardDelay)
	p.awaitMirror()
	lost.Kill()
	primary, _ := p.sites()
	p.Locked(func() { primary.nodes = others })
	p.await("operation", func() error {
		return failure(others[0].Admin().RemoveNode(p.call(), &adminv1.RemoveNodeRequest{Node: lost.Name, Force: true}))
	})
	p.renewAddresses() // late, so the copies of the lost queues have to outlast it
	return p.handBack(removedNode, h)
}

// renewAddresses does what the manual asks for after nodes have left. Each site knows only the
// addresses that it was given, and the last of those nodes may be about to go.
func (p *pair) renewAddresses() {
	if _, other := p.sites(); p.plans(leave) {
		p.require("command", p.insist(event{Part: standby}, other, p.follow))
	}
}

// handBack requires that the standby tells of what it keeps, that one command returns it, and that the
// copying goes on.
func (p *pair) handBack(kind part, h *hoard) error {
	_, other := p.sites()
	p.await("handed back", func() error {
		r, err := standbyAPI(pick(h.rng, p.nodesOf(other)...)).GetStandby(p.call(), &adminv1.GetStandbyRequest{})
		return unless(r.GetStandby().GetKeptCount() > 0 || r.GetStandby().GetPrimaryWentBack(), "the standby tells of no loss: %v %v", r, err)
	})
	time.Sleep(upTo(h.rng, 2*restTime))
	p.require("command", p.insist(p.planned(kind), other, func(n *testcluster.Node) error {
		return failure(standbyAPI(n).HandBack(p.call(), &adminv1.HandBackRequest{}))
	}))
	p.settle()
	h.count("handed back")
	p.awaitMirror()
	return nil
}

// victim chooses a node that the primary can do without. It first switches over if there is none.
func (p *pair) victim(kind part) (n *testcluster.Node, others []*testcluster.Node) {
	if primary, other := p.sites(); len(p.members()) < startNodes {
		p.require("command", p.switchOver(event{Part: failback}, primary, other))
		p.settle()
	}
	n = pick(p.random(kind), p.members()...)
	return n, without(p.members(), n)
}

// switchWithoutNode needs only a majority, because the missing node has no queue to itself.
func (p *pair) switchWithoutNode() error {
	p.deleteAll()
	down, others := p.victim(nodeDown)
	p.renewAddresses()
	h := p.newHoard(others[0])
	h.fill(down, 0)
	h.fill(down, restTime)
	primary, other := p.sites()
	_ = p.strike(primary, incident(kill, down), func() error {
		down.Kill()
		time.Sleep(upTo(h.rng, 8*time.Second))
		p.require("command", p.switchOver(event{Part: switchover}, primary, other))
		p.require("process", down.Start())
		return nil
	})
	p.judgeFormerPrimary(p.pairings(primary))
	h.count("kept")
	p.settle()
	p.awaitMirror()
	return nil
}

// backUpStandby requires that the backup of a stale standby says how old it is, and has all up to then.
func (p *pair) backUpStandby() error {
	n := pick(p.random(staleBackup), p.members()...)
	h := p.newHoard(n)
	h.fill(n, 0)
	filled := time.Now()
	p.awaitMirror()
	defer p.cut(nil)()
	parted := time.Now()
	time.Sleep(restTime)
	_, other := p.sites()
	dir := p.t.TempDir()
	p.require("backup", failure(backup.Create(p.call(), pick(h.rng, p.nodesOf(other)...).Admin(), dir, backup.CreateOptions{})))
	b, err := backup.Open(dir)
	p.require("backup", err)
	dated := b.Info.Created
	p.Judge("dated", !dated.Before(filled.Truncate(time.Second)) && !dated.After(parted), false,
		"the backup is dated %v, and the standby's last round was between %v and %v", dated, filled, parted)
	h.vhost += restoredSuffix
	p.require("backup", failure(b.Restore(p.call(), p.admin(), backup.RestoreOptions{VHost: hoardVHost, As: h.vhost})))
	h.admit()
	h.count("backup")
	return nil
}
