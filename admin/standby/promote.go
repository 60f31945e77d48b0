package standby

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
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
		detached := s.detached(ctx, p)
		if detached {
			if err := s.disableLinks(ctx); err != nil {
				return false, err
			}
		}
		err = s.edit(ctx, p, func(p *pair) meta.PairRole {
			if detached {
				p.Founder = ""
			}
			p.Generation, p.Deadline, p.Forced, p.Replaced = p.Generation+2, time.Time{}, true, p.Partner
			if p.progress = (progress{Report: report{Until: p.Report.Until}, Known: p.Known, Pending: true}); p.Role == meta.Superseded {
				return meta.Primary
			}
			return meta.Promoting
		})
	}
	if p = s.pair(); err == nil && p.Role == meta.Promoting {
		if err = s.finishPromotion(ctx, p); err == errChanged && s.broker.State().Serves() { // the job was faster
			err = nil
		}
	}
	s.broker.Cluster().WaitApplied(ctx, s.broker.State().Index())
	return err == nil, err
}

// detached reports whether the primary has forgotten this cluster, and so goes on after its promotion.
func (s *Service) detached(ctx context.Context, p *pair) bool {
	ctx, cancel := context.WithTimeout(ctx, greetTime/2)
	defer cancel()
	other := s.partnerOf(p)
	defer other.close()
	a, err := other.send(ctx, &request{Op: opGreet})
	return err == nil && a.From.Cluster == p.Partner && a.From.Partner != p.Self || err != nil && strings.HasSuffix(p.Report.Error, detachedText)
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

// finishPromotion notes what the copies hold, so that a rescue need not repeat it, and lets them serve.
func (s *Service) finishPromotion(ctx context.Context, p *pair) error {
	state, parcels, held := s.broker.State(), map[uint64]*parcel{}, map[meta.Name]*holding{}
	for q := range state.AllQueues() {
		parcels[q.ID] = new(parcel)
	}
	receipts := s.deliver(ctx, opHold, p.Revision, parcels)
	clear(parcels)
	for id, r := range receipts {
		if r.Failure != "" {
			continue
		}
		if held[nameOf(state.QueueByID(id))] = &r.Holding; len(r.Holding.Queue.Present) > 0 { // some may be uncommitted
			parcels[id] = &parcel{Ticket: r.Ticket, Content: content{Queue: new(queue.Update)}}
		}
	}
	for id, r := range s.deliver(ctx, opApply, p.Revision, parcels) {
		if r.Failure != "" {
			delete(held, nameOf(state.QueueByID(id)))
		}
	}
	if p.Held = encodeHeld(held); ctx.Err() != nil {
		return ctx.Err()
	}
	return s.become(ctx, p, meta.Primary)
}
