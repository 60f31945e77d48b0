package standby

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// compareHalted asks both clusters what each queue holds, apart from all that the rounds have reported.
// Only now are the counts exact, because the primary is at rest and this cluster does not serve yet. A
// difference ends the attempt, and the primary serves again.
func (f *follower) compareHalted(ctx context.Context) error {
	if f.version < meta.FeatureKeptCopies { // that release cannot be asked
		return nil
	}
	var report check.Report
	own, all := f.s.broker.State(), holding{Queue: queue.CopyInventory{Present: everything}, Stream: streamHolding{Next: math.MaxUint64}}
	// The feeds of MQTT stores have compared a digest of each entry.
	queues := slices.DeleteFunc(slices.Collect(f.defs.AllQueues()), func(q *meta.Queue) bool { return q.Role() == meta.RoleMQTTStore })
	for list := range slices.Chunk(queues, maxOpens) {
		sources, copies := map[uint64]*parcel{}, map[uint64]*parcel{}
		for _, q := range list {
			sources[q.ID], copies[homeOf(own, q).id] = &parcel{Probe: all}, &parcel{Probe: all}
		}
		a, err := f.ask(ctx, &request{Op: opCompare, Parcels: sources})
		if err != nil {
			return err
		}
		receipts := f.s.deliver(ctx, opProbe, f.pair.Revision, copies)
		for _, q := range list {
			compareCopy(&report, q, a.Receipts[q.ID], receipts[homeOf(own, q).id])
		}
	}
	return check.Err(report.Proto())
}

// compareCopy compares the answers to probe of a queue and of its copy.
func compareCopy(report *check.Report, q *meta.Queue, source, own *receipt) {
	if err := errors.Join(source.err(), own.err()); err != nil {
		report.Unchecked(objectOf(q), err)
		return
	}
	report.Equal(objectOf(q), "the next offset of the copy", source.Holding.Stream.Next, own.Holding.Stream.Next)
	lacking := source.Holding.Queue
	lacking.Omit(own.Holding.Queue.Present)
	report.Equal(objectOf(q), "the number of messages that the copy lacks", 0, lacking.Count())
}

// CheckSwitchover looks at both clusters after a switchover, however long ago that was.
func (s *Service) CheckSwitchover(ctx context.Context) *adminv1.Check {
	var report check.Report
	s.checkServing(ctx, &report)
	s.checkPartner(ctx, &report, meta.Standby)
	return report.Proto()
}

// CheckPromotion looks at this cluster after a forced promotion, however long ago that was.
func (s *Service) CheckPromotion(ctx context.Context) *adminv1.Check {
	var report check.Report
	s.checkServing(ctx, &report)
	if p := s.pair(); p.Pending {
		if n := p.Census.lost(s.broker.State()); n > 0 {
			report.Failf("the copies of %d queues have gone with a removed node", n)
		}
	}
	return report.Proto()
}

// checkServing fails unless this cluster is the primary, and can reach all its queues. It waits for
// elections. The counts say nothing any more, because consumers and timers run.
func (s *Service) checkServing(ctx context.Context, report *check.Report) {
	ctx, cancel := context.WithTimeout(ctx, leadersTime)
	defer cancel()
	down := slices.Collect(s.broker.State().AllQueues())
	for {
		state := s.broker.State()
		down = slices.DeleteFunc(down, func(q *meta.Queue) bool {
			q = state.QueueByID(q.ID)
			return q == nil || !q.Lasts(meta.ThroughStandby) || s.reachable(q)
		})
		electing := slices.ContainsFunc(down, func(q *meta.Queue) bool { return q.Group != 0 })
		if !electing || !tasks.Sleep(ctx, pollPause) {
			break
		}
	}
	for _, q := range down {
		report.Failf("%v is out of reach with all its messages: start the nodes that are down", objectOf(q))
	}
	p := s.pair()
	if p.Role != meta.Primary {
		report.Failf("this cluster is %s", roleNames[p.Role])
	}
	announce(report, p.Omitted)
}

func (s *Service) reachable(q *meta.Queue) bool {
	return s.broker.Cluster().Reachable(s.broker.Leaders().LeaderOf(q))
}

// checkPartner fails unless the other cluster is paired with this one, and has one of some roles.
func (s *Service) checkPartner(ctx context.Context, report *check.Report, roles ...meta.PairRole) {
	p := s.pair()
	other := s.partnerOf(p)
	defer other.close()
	switch a, err := other.ask(ctx, &request{Op: opGreet}); {
	case err != nil:
		report.Unchecked("the other cluster", err)
	case a.From.Partner != p.Self:
		report.Failf("%s is not paired with this cluster", p.Endpoint)
	case !slices.Contains(roles, a.From.Role):
		report.Failf("%s is %s, and not the %s", p.Endpoint, roleNames[a.From.Role], roleNames[roles[0]])
	}
}

// checkAnswered fails if a queueSender has sent rounds again that may have arrived before.
func checkAnswered(report *check.Report, unanswered int) {
	if unanswered > 0 {
		report.Failf("this or an earlier run was cut off by a node or the link, so the primary may have up to %d MiB of messages "+
			"twice; none is missing for that", unanswered*roundBytes>>20)
	}
}

// checkRescued compares the definitions of the successor with the queues that a rescue has filled. Their
// consumers run there, so only the receipts can tell of the messages.
func (s *Service) checkRescued(ctx context.Context, report *check.Report, p *pair, theirs *meta.State) {
	own := s.broker.State()
	for id, declared := range p.Filled {
		q := own.QueueByID(id)
		if q == nil || q.Type == meta.TypeStore {
			continue
		}
		set := s.broker.SettingsOf(q)
		if theirs.AnyQueue(q.VHost, q.Name) == nil {
			if !losses.Temporary(q) && set.Expires < 0 {
				report.Failf("%v has got messages, and is missing at the primary now", objectOf(q))
			}
			continue
		}
		if target := check.DeadLetterTarget(q.VHost, set); declared && target != nil {
			if target = own.Namesake(target); target != nil && own.Lasts(target, meta.ThroughStandby) {
				report.DeadLetters(theirs, objectOf(q), set)
			}
		}
	}
	announce(report, s.omissions(ctx)) // follow drops them, and records that
}
