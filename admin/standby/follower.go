package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	roundPause = time.Second
	// fullTime is how long a standby with a full disk keeps the messages of its last complete round
	// that have left the primary. It could never catch up otherwise.
	fullTime = time.Minute
)

// follower copies the primary, until an error. It owns one revision of the pair.
type follower struct {
	reader
	s      *Service
	life   context.Context // outlasts the timeout of a switchover
	pair   *pair
	copies map[uint64]*replica // by the ID at the primary
	halted uint64              // see roundRequest
	roomAt time.Time           // when the disks last had room

	matched    [2]*meta.State // the definitions of both clusters when they last needed no change
	surplus    []meta.Entity  // see prune
	converting errgroup.Group

	history history         // of the last answer
	kept    map[uint64]kept // as stored, by the ID of the copy
	ripe    map[uint64]bool // see ripen; by the ID of the copy
	filled  map[uint64]bool // see withhold; by the ID at the primary
	erasing bool            // see eraseUndo
	version uint32          // of the primary's commands in the last round
}

// replica is what the follower knows of a copy that has a feed.
type replica struct {
	home
	ticket   uint64
	doubtful bool // see queue.CopyInventory; until the first messages arrive
	// cut covers the messages of the last complete round, and reach also those that came since.
	cut, reach queue.Reach
	// The rest waits for a complete round.
	gone   []queue.Range
	keys   []byte
	names  map[name]value
	parked *parkedBatches // nil unless it is an MQTT store
}

// home changes when a copy may have lost something.
type home struct {
	id    uint64
	run   uint64 // of a classic queue's node
	ended bool
}

func homeOf(s *meta.State, source *meta.Queue) (h home) {
	if q := s.AnyQueue(source.VHost, source.Name); q != nil {
		h.id = q.ID
		if n := s.Node(q.Leader); n != nil {
			h.run, h.ended = n.Incarnation, n.Ended
		}
	}
	return h
}

// follow runs a follower, and stores why it has ended.
func (s *Service) follow(ctx context.Context, other *partner) error {
	_, err := other.ask(ctx, &request{Op: opResume})
	if err == nil {
		err = s.runFollower(ctx, other)
	}
	if err == nil || err == errChanged || ctx.Err() != nil || s.pair().Report.Error == textOf(err) {
		return err
	}
	p, errClaim := s.claim(ctx, meta.Standby)
	if errClaim != nil {
		return errClaim
	}
	if p.Report.Error == "" {
		s.log.Warn("the standby cannot follow its primary", "error", textOf(err))
	}
	p.Report.Error = textOf(err)
	return s.store(ctx, p)
}

func (s *Service) runFollower(ctx context.Context, other *partner) error {
	p, err := s.claim(ctx, meta.Standby)
	if err != nil {
		return err
	}
	if err := s.endHandover(ctx, p); err != nil {
		return err
	}
	f := &follower{reader: reader{ask: other.ask}, s: s, life: ctx, pair: p, copies: map[uint64]*replica{}, roomAt: time.Now()}
	f.restart()
	f.converting.SetLimit(1)
	defer f.converting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := f.loadKept(ctx); err != nil {
		return err
	}
	if p.HandBack.wanted() {
		return f.serveHandBack(ctx)
	}
	if time.Now().Before(p.Deadline) {
		return f.switchOver(ctx)
	} else if !p.Deadline.IsZero() {
		p.Deadline, p.Failure = time.Time{}, p.Report.Error
		return s.become(ctx, p, p.Role)
	}
	for {
		began := time.Now()
		r, err := f.round(ctx)
		if err != nil {
			return err
		}
		if !r.hurry {
			tasks.Sleep(ctx, roundPause-time.Since(began))
		}
	}
}

// round runs one, and applies it.
func (f *follower) round(ctx context.Context) (*round, error) {
	ask := roundRequest{Seen: f.pair.Seen, Known: f.pair.Known, Halted: f.halted, Urgent: !f.pair.Deadline.IsZero(), Budget: roundBytes}
	ask.Mark, ask.Noted = f.pair.Mark, f.pair.Noted
	ask.Parks = f.halted == 0 && f.s.broker.State().MayStore(meta.FeatureParked)
	alarm := f.s.alarm()
	if alarm != "" {
		ask.Budget = 0
	}
	first, failures := f.defs == nil, map[uint64]string{}
	ask.Open = f.holdUnfed(ctx, failures)
	r, err := f.read(ctx, ask)
	if err == errWentBack {
		return nil, cmp.Or(f.standStill(ctx), err)
	} else if err != nil {
		return nil, err
	} else if (r.role == meta.Yielding) != (f.halted != 0) || r.role > meta.Yielding {
		return nil, errors.New("the primary has changed its role")
	}
	f.version = r.version
	if err := f.judge(ctx, r); err != nil {
		return nil, err
	}
	if err := cmp.Or(f.define(ctx, r), ctx.Err()); err != nil {
		return nil, err
	}
	f.withhold(r)
	f.review(ctx, r, failures)
	f.add(ctx, r)
	for _, u := range r.updates {
		r.hurry = r.hurry || alarm == "" && len(r.lagging) > 0 && (u.Opened != nil || u.Lag != "" && u.Content != content{})
	}
	if r.hurry = r.hurry || first; alarm == "" || len(r.lagging) == 0 || !f.s.broker.Cluster().DiskAlarm() {
		f.roomAt = time.Now()
	}
	f.pair.Report.Error = alarm
	if err := f.conclude(ctx, r); err != nil {
		return nil, err
	}
	if !ask.Urgent || f.halted != 0 || len(f.keptAt(f.s.broker.State(), owed)) == 0 {
		return r, nil
	}
	// A switchover loses nothing, so it begins with a hand-back.
	if err := f.releaseAll(ctx, new(handBack)); errors.As(err, new(stalled)) {
		return nil, fmt.Errorf("it begins with a hand-back (to give that up, see --discard in %s): %w", shell.Help("standby hand-back"), err)
	} else if err != nil {
		return nil, err
	}
	f.restart()
	return f.round(ctx)
}

// alarm says why this cluster takes no messages, or returns "".
func (s *Service) alarm() string {
	alarms := s.broker.Cluster().Alarms()
	if len(alarms) > 0 {
		node := slices.Min(slices.Collect(maps.Keys(alarms)))
		return fmt.Sprintf("node '%s' is low on %s", s.broker.Cluster().NodeName(node), strings.Join(alarms[node], " and "))
	}
	return ""
}

// holdUnfed returns the holdings for the feeds that the next round opens. A barred queue gets that of
// an empty copy: to see whether it is empty, or because the round replaces the kept one.
func (f *follower) holdUnfed(ctx context.Context, failures map[uint64]string) map[uint64]*holding {
	list := f.unfed(func(q *meta.Queue) bool { return !f.filled[q.ID] || !f.barred(q) || !f.spared(q) })
	held := f.hold(ctx, slices.DeleteFunc(slices.Clone(list), func(q *meta.Queue) bool { return f.barred(q) }), failures)
	for _, q := range list {
		if f.barred(q) {
			held[q.ID] = new(holding)
			delete(f.copies, q.ID)
		}
	}
	return held
}

// hold asks the copies of the primary's queues what they have, and adds to failures.
func (f *follower) hold(ctx context.Context, list []*meta.Queue, failures map[uint64]string) map[uint64]*holding {
	own, parcels, held := f.s.broker.State(), map[uint64]*parcel{}, map[uint64]*holding{}
	for _, q := range list {
		parcels[homeOf(own, q).id] = new(parcel)
	}
	receipts := f.s.deliver(ctx, opHold, f.pair.Revision, parcels)
	for _, q := range list {
		c := &replica{home: homeOf(own, q), cut: queue.Reach{}}
		r := receipts[c.id]
		if r.Failure != "" {
			failures[q.ID] = r.Failure
			continue
		}
		for _, end := range r.Holding.Queue.Ends {
			c.cut.Extend(end)
		}
		if q.Role() == meta.RoleMQTTStore {
			c.parked = newParkedBatches(r.Parked)
		}
		if k, ok := f.kept[c.id]; ok {
			r.Holding.Queue.Omit(k.Lost) // so the source never reports them as gone
			if k.Stage == released {
				c.gone = slices.Clone(k.Lost)
			}
		}
		c.ticket, c.doubtful, f.copies[q.ID], held[q.ID] = r.Ticket, r.Holding.Queue.Doubtful, c, &r.Holding
	}
	return held
}

// review leaves exactly those feeds that have a usable copy.
func (f *follower) review(ctx context.Context, r *round, failures map[uint64]string) {
	var added []*meta.Queue
	for id := range r.updates {
		if f.copies[id] == nil {
			added = append(added, f.defs.QueueByID(id))
		}
	}
	// An empty queue has no update when its kept copy is replaced. The new copy runs only once it is asked.
	for id := range f.feeds {
		if f.copies[id] != nil || r.updates[id] != nil {
			continue
		}
		if q := f.defs.QueueByID(id); q != nil && !f.barred(q) {
			added = append(added, q)
		}
	}
	f.hold(ctx, added, failures)
	own := f.s.broker.State()
	for id, c := range f.copies {
		if _, fed := f.feeds[id]; !fed {
			delete(f.copies, id)
		} else if c.home != homeOf(own, f.defs.QueueByID(id)) {
			failures[id] = "its node has stopped or changed"
		}
	}
	for id, why := range failures {
		if f.defs.QueueByID(id) != nil {
			f.fail(r, id, why)
		}
	}
}

func (f *follower) fail(r *round, id uint64, why string) {
	f.drop(r, id, "its copy cannot be written: "+why)
	delete(f.copies, id)
}

// write delivers the parcels that pack returns.
func (f *follower) write(ctx context.Context, r *round, pack func(id uint64, c *replica) *parcel) {
	parcels, sources := map[uint64]*parcel{}, map[uint64]uint64{}
	state := f.s.broker.State()
	lost := lostTargets(state, f.keptAt(state, suspected, owed))
	for id, c := range f.copies {
		if p := pack(id, c); p != nil {
			if u := p.Content.Store; u != nil {
				u.LostTargets = lost[c.id]
			}
			p.Ticket, parcels[c.id], sources[c.id] = c.ticket, p, id
		}
	}
	for own, done := range f.s.deliver(ctx, opApply, f.pair.Revision, parcels) {
		if done.Failure != "" {
			f.fail(r, sources[own], done.Failure)
		} else {
			f.copies[sources[own]].ticket = done.Ticket
		}
	}
}

// add applies the part of the updates that need not wait for a complete round.
func (f *follower) add(ctx context.Context, r *round) {
	f.write(ctx, r, func(id uint64, c *replica) *parcel {
		u := r.updates[id]
		if u == nil || u.Content == (content{}) {
			return nil
		}
		if q := u.Content.Queue; q != nil {
			if c.doubtful && len(q.Blocks) > 0 {
				if c.doubtful = false; block.ArrivedOf(q.Blocks[0].Records) < f.pair.Report.Until.UnixMilli() {
					f.pair.forgetInstant()
				}
			}
			for _, b := range q.Blocks {
				if c.reach == nil {
					c.reach = maps.Clone(c.cut)
				}
				c.reach.Extend(b.Base + uint64(b.Count))
			}
			c.gone, q.Gone = c.cut.Split(append(c.gone, q.Gone...))
			if len(q.Keys) > 0 {
				c.keys, q.Keys = append(c.keys, q.Keys...), nil
				c.keys = c.keys[max(len(c.keys)-q.Window*dedup.EntryLen, 0):]
			}
		} else if s := u.Content.Stream; s != nil && len(s.Names) > 0 {
			if c.names == nil {
				c.names = map[name]value{}
			}
			maps.Copy(c.names, s.Names)
		} else if s := u.Content.Store; s != nil && c.parked != nil {
			c.parked.note(s)
			s.Sessions = f.ownSessions(s.Sessions)
		}
		return &parcel{Content: u.Content}
	})
}

// ownSessions translates the IDs of the queues by which MQTT's sessions go.
func (f *follower) ownSessions(states map[uint64][]byte) map[uint64][]byte {
	own := map[uint64][]byte{}
	for id, state := range states {
		if q := f.defs.QueueByID(id); q != nil {
			own[homeOf(f.s.broker.State(), q).id] = state
		}
	}
	return own
}

// conclude stores the outcome of a round, and then removes what no stored time needs any more.
func (f *follower) conclude(ctx context.Context, r *round) error {
	if len(r.lagging) == 0 {
		f.write(ctx, r, func(_ uint64, c *replica) (p *parcel) {
			if len(c.keys)+len(c.names) > 0 {
				p, c.keys, c.names = &parcel{Keys: c.keys, Names: c.names}, nil, nil
			}
			return p
		})
	}
	p, complete := f.pair, len(r.lagging) == 0 || planted.On(planted.NoCut)
	if complete {
		p.Census = censusOf(f.s.broker.State())
		p.Report.Until, p.CutKnown, p.CutOwn = r.At, p.Known, f.s.broker.State().LastID()
	} else if time.Since(f.roomAt) > fullTime {
		p.forgetCut()
	}
	p.Report.Lagging, p.Report.Count = f.laggards(r), len(r.lagging)
	f.reportKept()
	if err := ctx.Err(); err != nil {
		return err
	} else if err := f.s.store(ctx, p); err != nil {
		return err
	}
	complete = complete || !p.hasCut()
	if complete {
		f.write(ctx, r, func(_ uint64, c *replica) (p *parcel) {
			if c.parked != nil {
				return c.parked.advance()
			}
			if c.reach != nil {
				c.cut, c.reach = c.reach, nil
			}
			if len(c.gone) > 0 {
				p, c.gone = &parcel{Content: content{Queue: &queue.Update{Gone: c.gone}}}, nil
			}
			return p
		})
	}
	f.ripen(r)
	if err := f.prune(ctx, r, complete); err != nil {
		return err
	}
	return f.forgetKept(ctx, func(k kept) bool { return complete && k.Stage == released && !k.Apart && f.copies[k.Source] != nil })
}

// hasCut reports whether the copies keep the messages of a complete round.
func (p *progress) hasCut() bool { return p.CutOwn != 0 }

// forgetInstant notes that one copy no longer has its part of that round. The others keep theirs.
func (p *progress) forgetInstant() { p.Report.Until = time.Time{} }

// forgetCut gives up that round for all copies.
func (p *progress) forgetCut() { p.Report.Until, p.CutKnown, p.CutOwn = time.Time{}, 0, 0 }
