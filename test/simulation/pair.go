package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// A pair is the first site and a far one, with their operator and the clients' load balancer.
type pair struct {
	*world
	far      site
	jolts    sync.WaitGroup // the faults that commands have set off
	password string         // of pairUser on the primary; the operator owns it
	failed   bool           // a command has, for good; the operator owns it

	// The history's lock guards these.
	cuts  []*testcluster.Node // that have lost the other site; nil stands for all
	delay time.Duration       // beside the distance
}

func (w *world) startPair() {
	c := testcluster.Start(w.t, w.FarNodes, w.mode(), w.origin(), w.configure, func(c *config.Config) { c.Node.Name = "f" + c.Node.Name[1:] })
	p := &pair{world: w, far: site{cluster: c, nodes: c.Nodes}}
	w.pair = p
	p.reroute(func() {})
	w.healLinks(&p.far)
	for _, n := range c.Nodes {
		w.mendDisk(n)
	}
	w.require("setup", p.newPassword(&w.site))
	if w.planned(standby).At == 0 { // the event repeats the command
		w.require("command", p.follow(c.Nodes[0]))
	}
	w.receivers.Go(p.balance)
	w.receivers.Go(p.knock)
}

// sites returns the site that has the clients, and the other.
func (p *pair) sites() (primary, other *site) {
	if p.Locked(func() { primary = p.primary }); primary == &p.far {
		return primary, &p.site
	}
	return primary, &p.far
}

func standbyAPI(n *testcluster.Node) adminv1.StandbyServiceClient {
	return adminv1.NewStandbyServiceClient(n.Admin())
}

func hasRole(n *testcluster.Node, role meta.PairRole) bool {
	running := n.Node()
	return running != nil && running.Broker().State().Pairing().Role == role
}

// pairings returns what the running nodes of a site take it for, by their names.
func (p *pair) pairings(s *site) map[string]meta.Pairing {
	pairings := map[string]meta.Pairing{}
	for _, n := range p.nodesOf(s) {
		if running := n.Node(); running != nil {
			pairings[n.Name] = running.Broker().State().Pairing()
		}
	}
	return pairings
}

// primaries counts the nodes that take their site for the primary, and those of them that a fault keeps
// behind. A switchover needs only a majority. The rules for losses judge what the others confirm.
func (p *pair) primaries(pairings map[string]meta.Pairing) (all, behind int) {
	var newest uint64
	for _, pairing := range pairings {
		newest = max(newest, pairing.Revision)
	}
	p.Lock()
	defer p.Unlock()
	for name, pairing := range pairings {
		if pairing.Role != meta.Primary {
			continue
		}
		all++
		if pairing.Revision < newest && p.During(contract.Span{From: p.Now(), To: p.Now()}, contract.Losses, name) {
			behind++
		}
	}
	return all, behind
}

// serves reports whether a node that is not behind takes its site for the primary.
func (p *pair) serves(s *site) bool {
	all, behind := p.primaries(p.pairings(s))
	return all > behind
}

// judgeFormerPrimary requires that no node of a site serves after a switchover.
func (p *pair) judgeFormerPrimary(pairings map[string]meta.Pairing) {
	all, behind := p.primaries(pairings)
	p.Judge("one primary", all == 0, all > 0 && all == behind, "%d nodes of the former primary serve after the switchover, at %v", all, p.Now())
}

// balance sends the clients to the site that a switchover has made the primary.
func (p *pair) balance() {
	for pause(p.serving, 100*time.Millisecond) {
		var forked bool
		p.Locked(func() { forked = p.Promotion != nil && p.Promotion.To == contract.Never })
		if primary, other := p.sites(); !forked && p.serves(other) {
			if p.serves(primary) {
				p.Violate("one primary", "both sites serve at %v", p.Now())
				return
			}
			p.direct(other)
		}
	}
}

// direct sends new connections to a site, whose recent faults they may feel.
func (p *pair) direct(to *site) {
	p.Lock()
	defer p.Unlock()
	for _, i := range to.unfelt {
		if i.Felt().To >= p.Now() {
			i.Effect = effects[part(i.Name)]
		}
	}
	p.primary, to.unfelt = to, nil
}

// knock tries to be a client of the standby.
func (p *pair) knock() {
	for v := p.newVisitor(binderVHost, "stray"); pause(p.serving, upTo(v.rng, 4*time.Second)); {
		_, other := p.sites()
		n := pick(v.rng, p.nodesOf(other)...)
		closed := func() bool { return hasRole(n, meta.Standby) || hasRole(n, meta.Superseded) }
		if closed() {
			refused := v.connect(n, func(visit) error { return nil }) != nil &&
				v.connectMQTT(n, mq.Message{}, func(*testmqtt.Client) error { return nil }) != nil &&
				v.connectStream(n, func(*streamclient.Conn) error { return nil }) != nil
			p.Judge("refuses", refused, !closed(), "%s has accepted a client at %v", n.Name, p.Now())
		}
	}
}

// reroute makes a change to the faults between the sites.
func (p *pair) reroute(change func()) {
	p.Lock()
	defer p.Unlock()
	change()
	p.cluster.EachLink(p.far.cluster, func(a, b *testcluster.Node) {
		if slices.ContainsFunc(p.cuts, func(n *testcluster.Node) bool { return n == nil || n == a || n == b }) {
			p.cluster.Cut(a, b)
			return
		}
		p.cluster.HealLink(a, b)
		p.cluster.Slow(a, b, p.Distance+p.delay)
	})
}

// cut parts a node, or all for nil, from the other site.
func (p *pair) cut(n *testcluster.Node) (heal func()) {
	p.reroute(func() { p.cuts = append(p.cuts, n) })
	return func() {
		p.reroute(func() {
			i := slices.Index(p.cuts, n)
			p.cuts = slices.Delete(p.cuts, i, i+1)
		})
	}
}

func (p *pair) allNodes() []*testcluster.Node { return slices.Concat(p.nodesOf(&p.site), p.far.nodes) }

func (p *pair) disturbSites(e event) {
	_ = p.Record(incident(e.Part), func() error {
		switch rng := p.random(e); e.Part {
		case resetSites:
			p.cluster.EachLink(p.far.cluster, p.cluster.Reset)
			return nil
		case cutSites:
			defer p.cut(nil)()
		case cutOneNode:
			defer p.cut(pick(rng, p.allNodes()...))()
		case slowSites:
			p.reroute(func() { p.delay = upTo(rng, 500*time.Millisecond) })
			defer p.reroute(func() { p.delay = 0 })
		}
		time.Sleep(e.For)
		return nil
	})
}

// command carries out a step of the operator, unless an earlier one has failed.
func (p *pair) command(e event) {
	if p.failed {
		return
	}
	for _, l := range p.workloads {
		if l.rest != nil && (e.Part == switchover || e.Part == promotion) {
			defer l.rest()()
		}
	}
	var err error
	switch primary, other := p.sites(); e.Part {
	case promotion:
		err = p.promote(e, primary, other)
	case rotation:
		err = p.Record(incident(rotation), func() error { return p.rotate(e, primary, other) })
	case switchover, failback:
		err = p.switchOver(e, primary, other)
	default:
		request := map[part]func(*testcluster.Node) error{standby: p.follow, rescue: p.rescue, followAgain: p.followAgain}[e.Part]
		err = p.Record(incident(e.Part), func() error { return p.insist(e, other, request) })
	}
	if p.failed = err != nil; p.failed {
		p.Violate("command", "%s at %v: %v", e.Part, p.Now(), err)
	}
}

// insist sends a request to random nodes of a site until it succeeds, and plays the event's fault.
func (p *pair) insist(e event, s *site, request func(*testcluster.Node) error) error {
	rng := p.random(e)
	if e.For > 0 {
		jolt := event{pick(rng, kill, killAll, farPrefix+kill, farPrefix+killAll, farPrefix+blackout, cutSites, resetSites), e.At, upTo(rng, 4*time.Second), e.Node}
		p.jolts.Go(func() {
			time.Sleep(e.For)
			p.play(jolt)
		})
	}
	return eventually(func() error {
		n, from := pick(rng, p.nodesOf(s)...), p.Now()
		err := p.Record(contract.Incident{Name: "request", Nodes: []string{n.Name}, Detail: string(e.Part)}, func() error { return request(n) })
		p.Judge("command", err == nil, p.hindered(from) || p.converting(from), "%s through %s from %v to %v: %v", e.Part, n.Name, from, p.Now(), err)
		return err
	})
}

// hindered reports whether a fault of either site, or between them, could be felt since then.
func (p *pair) hindered(since time.Duration) bool {
	p.Lock()
	defer p.Unlock()
	return p.during(contract.Span{From: since, To: p.Now()}, slices.Concat(nodeFaults, linkFaults, siteFaults, shortages, parts{join, leave})...)
}

// converting reports whether the standby may have been repeating conversions since then. It does that one
// queue at a time, and a switchover waits for it.
func (p *pair) converting(since time.Duration) bool {
	p.Lock()
	defer p.Unlock()
	return p.during(contract.Span{From: since, To: p.Now()}, convert)
}

func (p *pair) addresses(s *site) (list []string) {
	for _, n := range p.nodesOf(s) {
		list = append(list, n.Config.Admin.Listen)
	}
	return list
}

func (p *pair) follow(n *testcluster.Node) error {
	primary, other := p.sites()
	return failure(standbyAPI(n).FollowPrimary(p.call(), &adminv1.FollowPrimaryRequest{
		Url: "grpc://" + pairUser + ":" + p.password + "@" + strings.Join(p.addresses(primary), ","), OwnAddresses: p.addresses(other)}))
}

func (p *pair) followAgain(n *testcluster.Node) error {
	return failure(standbyAPI(n).FollowPrimary(p.call(), &adminv1.FollowPrimaryRequest{}))
}

func (p *pair) rescue(n *testcluster.Node) error {
	if p.plans(rotation) {
		// It stores the password, and asks for the rescue unless only the answer to an earlier one was lost.
		if err := p.tellPassword(n); status.Code(err) != codes.FailedPrecondition {
			return err
		}
	}
	return failure(standbyAPI(n).RescueMessages(p.call(), &adminv1.RescueMessagesRequest{}))
}

// awaitCopy waits until the standby states an instant after the given one.
func (p *pair) awaitCopy(after time.Duration) error {
	_, other := p.sites()
	rng := p.random("status")
	return eventually(func() error {
		n := pick(rng, p.nodesOf(other)...)
		r, err := standbyAPI(n).GetStandby(p.call(), &adminv1.GetStandbyRequest{})
		if slices.ContainsFunc(r.GetStandby().GetLagging(), func(q *adminv1.LaggingQueue) bool {
			return strings.HasSuffix(q.GetReason(), "waits for a hand-back")
		}) {
			p.discardAfterRejoin(n) // the next attempt shows the result
		}
		return cmp.Or(err, unless(r.GetStandby().GetCompleteUntil().AsTime().Sub(p.Start) > after, "the standby has not reached %v: %v", after, r))
	})
}

// switchTime is the timeout of a switchover. One takes up to some 200 round trips within a site. It
// stops the primary only after a round that finds each queue copied, so queues that come and go add rounds.
func (s scenario) switchTime() time.Duration {
	delays := time.Duration(700 + given(s.plans(temporaries...), 300))
	return max(10*time.Second, delays*s.linkDelay())
}

func (p *pair) switchOver(e event, from, to *site) error {
	if err := p.awaitCopy(0); err != nil {
		return err
	}
	i, rng := incident(switchover), p.random(e, "waits")
	i.Name = string(e.Part)
	return p.Record(i, func() error {
		return p.insist(e, to, func(n *testcluster.Node) error {
			err := p.requestSwitchover(n)
			if err == nil {
				p.judgeFormerPrimary(p.pairings(from))
				p.direct(to)
			} else if rng.IntN(2) == 0 {
				down := eventually(func() error { return unless(p.serves(from) || p.serves(to), "no site serves") })
				p.Judge("resumes", down == nil, false, "%v at %v, after: %v", down, p.Now(), err)
			}
			return err
		})
	})
}

// requestSwitchover gives up what the standby keeps if a capped queue has no room for it. Nobody
// consumes such a queue.
func (p *pair) requestSwitchover(n *testcluster.Node) error {
	request := &adminv1.SwitchOverRequest{Timeout: durationpb.New(p.switchTime())}
	err := failure(standbyAPI(n).SwitchOver(p.call(), request))
	full := func(queue string) bool {
		return strings.Contains(err.Error(), fmt.Sprintf("'%s' in vhost '%s': it is full on the primary", queue, topologyFiles))
	}
	if err != nil && slices.ContainsFunc(cappedQueues, full) && p.discardAfterRejoin(n) {
		return failure(standbyAPI(n).SwitchOver(p.call(), request))
	}
	return err
}

// discardAfterRejoin does what the manual advises after a rejoin, when the standby takes all messages of
// that node's classic queues for lost. It reports whether the standby has discarded them.
func (p *pair) discardAfterRejoin(n *testcluster.Node) bool {
	var rejoined bool
	p.Locked(func() { rejoined = p.During(contract.Span{To: p.Now()}, contract.Refill) })
	return rejoined && failure(standbyAPI(n).HandBack(p.call(), &adminv1.HandBackRequest{Discard: true})) == nil
}

// fenceTime is how long a former primary may serve while it can reach its successor.
const fenceTime = 15 * time.Second

// promote replaces a primary that is well, cut off, or cut off and down. Its clients stay while they can.
func (p *pair) promote(e event, from, to *site) error {
	if err := p.awaitCopy(p.loaded); err != nil { // the clients need their definitions
		return err
	}
	rng, heal := p.random(e, "disaster"), func() {}
	record := &contract.Promotion{Span: p.Begin()}
	if rng.IntN(5) > 0 {
		heal = p.cut(nil)
		if rng.IntN(2) == 0 {
			down := event{Part: pick(rng, killAll, blackout), For: upTo(rng, 8*time.Second)}
			delay := upTo(rng, 2*time.Second)
			p.jolts.Go(func() {
				time.Sleep(delay)
				p.disturb(from, down)
			})
		}
		time.Sleep(upTo(rng, 3*time.Second))
	}
	p.Locked(func() { p.Promotion, record.Nodes = record, to.names() })
	return p.Record(incident(promotion), func() error {
		err := p.insist(e, to, func(n *testcluster.Node) error {
			running := n.Node()
			gapless := p.From != 0 && running != nil && !running.Broker().State().MayStore(meta.FeatureGaps)
			r, err := standbyAPI(n).PromoteStandby(p.call(), &adminv1.PromoteStandbyRequest{Force: true})
			p.Locked(func() {
				record.Complete = max(0, r.GetStandby().GetMissingSince().AsTime().Sub(p.Start))
				record.Gapless = record.Gapless || gapless
			})
			return err
		})
		p.direct(to)
		if err == nil && p.plans(rotation) { // which must not keep the former primary serving
			err = p.newPassword(to)
		}
		time.Sleep(upTo(rng, 4*time.Second))
		if heal(); err != nil {
			return err
		}
		defer p.Locked(func() { record.To = p.Now() })
		return p.awaitFence(from)
	})
}

func (p *pair) awaitFence(s *site) error {
	from := p.Now()
	err := eventually(func() error {
		for _, n := range p.nodesOf(s) {
			if !hasRole(n, meta.Superseded) {
				return fmt.Errorf("%s is not superseded", n.Name)
			}
		}
		return nil
	})
	p.Judge("one primary", p.Now()-from < fenceTime, p.hindered(p.Now()-fenceTime), "the former primary has served from %v to %v", from, p.Now())
	return err
}

// settle waits until both sites are well, and ends the run if a command has failed.
func (p *pair) settle() {
	if p.jolts.Wait(); p.failed {
		p.t.FailNow()
	}
	p.await("health", func() error { return p.healthOf(p.allNodes()) })
}

// recover judges a forced promotion, and then does what the manual says.
func (p *pair) recover() {
	if p.settle(); p.Promotion == nil {
		return
	}
	for _, l := range p.lanes {
		if l.has(deletions) { // the successor may have its second queue half declared
			(&janitor{p.newClient(l, deletions, "successor")}).renew()
		}
	}
	p.awaitArrival(func(q *contract.Queue) bool { return !p.Inherits(q) })
	p.noteWitnessed()
	p.CheckPromoted()
	for _, l := range p.workloads {
		if l.promoted != nil {
			l.promoted()
		}
	}
	for _, step := range recoveries {
		if step != failback || p.plans(failback) {
			p.command(p.planned(step))
		}
	}
	p.settle()
}
