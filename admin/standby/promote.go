package standby

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Promote makes this cluster the primary, whatever the other one does. It reports whether it was not before.
func (s *Service) Promote(ctx context.Context, force bool) (changed bool, _ error) {
	p, err := s.current(ctx)
	switch {
	case err != nil || p.Role == meta.Primary:
		return false, err
	case p.Role == meta.Unpaired:
		return false, errUnpaired
	case !force:
		return false, refusef("a promotion can lose the latest messages: use standby switchover if the primary runs, and otherwise --force")
	case p.Role == meta.Yielding:
		return false, s.resume(ctx, p)
	case p.Role != meta.Promoting:
		var detached bool
		if detached, err = s.mayPromote(ctx, p); detached {
			err = s.disableLinks(ctx)
		}
		if err != nil {
			return false, err
		}
		var unskipped []uint64
		if p.Role == meta.Superseded {
			unskipped = s.skipTwice(ctx, p, streamsToSkip(s.broker.State()))
		}
		err = s.edit(ctx, p, func(p *pair) meta.PairRole {
			if detached {
				p.Founder = ""
			}
			p.Generation, p.Deadline, p.Forced, p.Replaced = p.Generation+2, time.Time{}, true, p.Partner
			p.Unskipped, p.Silent, p.Remembers = unskipped, nil, false
			p.progress = progress{Report: report{Until: p.Report.Until}, Census: p.Census, Known: p.Known, Pending: true,
				Omitted: p.Handover.omitted()}
			if p.Role == meta.Superseded {
				return meta.Primary
			}
			return meta.Promoting
		})
		if err == nil { // it completes a switchover that was cut off
			s.recordOmitted(ctx, p.Handover.omitted())
		}
	}
	if p = s.pair(); err == nil && p.Role == meta.Promoting {
		if err = s.finishPromotion(ctx, p); err == errChanged && s.broker.State().Serves() { // the job was faster
			err = nil
		}
	}
	s.broker.Cluster().WaitApplied(ctx, s.broker.State().Index())
	return err == nil, err
}

// mayPromote refuses to stop a running primary for a cluster that is known to lack its messages.
// detached means that the primary has forgotten this cluster, and so goes on after its promotion.
func (s *Service) mayPromote(ctx context.Context, p *pair) (detached bool, _ error) {
	bounded, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	other := s.partnerOf(p)
	defer other.close()
	var g *greeting
	if a, err := other.send(bounded, &request{Op: opGreet}); err == nil {
		g = &a.From
	} else if s.refusals.of(outgoing, p) != "" {
		g = s.fence(ctx, other.first)
	}
	switch {
	case g == nil || g.Cluster != p.Partner:
		return strings.HasSuffix(p.Report.Error, detachedText), nil
	case g.Partner != p.Self:
		return true, nil
	case g.Role == meta.Primary && s.pair().reportIn(s.broker.State()).Until.IsZero():
		return false, refusef("%s is serving, and this cluster has no complete copy of it: stop that cluster first if this one is to replace it", p.Endpoint)
	}
	return false, nil
}

// disableLinks keeps shovels and federation from taking the messages that are meant for the primary.
func (s *Service) disableLinks(ctx context.Context) error {
	return each(slices.Collect(s.broker.State().Parameters()), proposers, func(p *meta.Parameter) (err error) {
		if off := *p; p.Enabled() {
			off.Author = meta.Author{}
			_, err = s.broker.Cluster().Propose(ctx, meta.PutParameter{Parameter: off})
		}
		return err
	})
}

// leadersTime is how long a promotion waits for the leaders of copies, as after a restart.
const leadersTime = 10 * time.Second

// finishPromotion lets the copies serve.
func (s *Service) finishPromotion(ctx context.Context, p *pair) error {
	if p.Held == nil { // else an earlier attempt may have added gaps, which the former primary lacks
		if err := s.noteHeld(ctx, p); err != nil {
			return err
		}
	}
	p.Silent = silentIn(s.broker.State(), decodeHeld(p.Held))
	p.Unskipped = s.skipOffsets(ctx, p, streamsToSkip(s.broker.State()))
	if err := ctx.Err(); err != nil {
		return err
	}
	return s.become(ctx, p, meta.Primary)
}

// PromotionWarnings says what the clients of a promoted cluster must expect.
func (s *Service) PromotionWarnings() (list []string) {
	p, state := s.pair(), s.broker.State()
	if !p.Pending {
		return nil
	}
	if p.Rehearses() {
		list = append(list, "the primary has detached this cluster and goes on, so clients that know both sites split their messages between them")
	}
	if len(streamsToSkip(state)) > 0 && !state.MayStore(meta.FeatureGaps) {
		list = append(list, "streams reuse the offsets of missing messages, because the upgrade is not finished: let their readers resume by time")
	}
	return list
}

// noteHeld stores what the copies hold, so that a rescue need not repeat it.
func (s *Service) noteHeld(ctx context.Context, p *pair) error {
	bounded, cancel := context.WithTimeout(ctx, leadersTime)
	defer cancel()
	held := map[meta.Name]*holding{}
	rest := slices.Collect(s.broker.State().AllQueues())
	rest = slices.DeleteFunc(rest, func(q *meta.Queue) bool { return !q.Lasts(meta.ThroughStandby) })
	for len(rest) > 0 && tasks.Sleep(bounded, pollPause) {
		s.survey(bounded, p, rest, held)
		rest = slices.DeleteFunc(rest, func(q *meta.Queue) bool { return held[nameOf(q)] != nil || homeOf(s.broker.State(), q).ended })
	}
	for q := range s.broker.State().AllQueues() {
		// An MQTT store recognizes repetitions itself.
		if held[nameOf(q)] == nil && q.Lasts(meta.ThroughStandby) && q.Role() != meta.RoleMQTTStore {
			held[nameOf(q)] = &holding{Unknown: true}
		}
	}
	omitKept(s.broker.State(), held)
	if p.Held = encodeHeld(held); ctx.Err() != nil {
		return ctx.Err()
	}
	return s.store(ctx, p)
}

// survey adds the durable holdings of copies to held.
func (s *Service) survey(ctx context.Context, p *pair, list []*meta.Queue, held map[meta.Name]*holding) {
	all, filled := map[uint64]*parcel{}, map[uint64]*parcel{}
	for _, q := range list {
		all[q.ID] = new(parcel)
	}
	receipts := s.deliver(ctx, opHold, p.Revision, all)
	for id, r := range receipts {
		if len(r.Holding.Queue.Present) > 0 { // some may be uncommitted
			filled[id] = &parcel{Ticket: r.Ticket, Content: content{Queue: new(queue.Update)}}
		}
	}
	committed := s.deliver(ctx, opApply, p.Revision, filled)
	for _, q := range list {
		if cmp.Or(committed[q.ID], receipts[q.ID]).Failure == "" {
			held[nameOf(q)] = &receipts[q.ID].Holding
		}
	}
}
