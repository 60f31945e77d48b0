package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// handBackTime is how long a hand-back stays wanted without progress.
const handBackTime = 2 * time.Minute

// handBack is an operator's request and its outcome. The follower carries it out, because it owns the
// kept copies, and the next follower continues it.
type handBack struct {
	Deadline    time.Time // zero once it has ended
	Discard     bool
	Failure     string
	Messages    uint64
	Differences []string
	// Restored has the first definitions that have returned since a call last succeeded, and Unlisted
	// counts the others. A repetition would not find them missing.
	Restored []string
	Unlisted int
}

func (h *handBack) addRestored(list []string) {
	all := slices.Concat(h.Restored, list)
	h.Restored = firstFew(all)
	h.Unlisted += len(all) - len(h.Restored)
}

func (h *handBack) wanted() bool { return time.Now().Before(h.Deadline) }

// HandBack gives the primary what this standby has kept of its losses, or with discard gives that up.
// A repeated call continues. It repeats a round only as a rescue does.
func (s *Service) HandBack(ctx context.Context, discard bool) (*adminv1.HandBackResponse, error) {
	p, err := s.current(ctx)
	if err == nil {
		err = s.mayHandBack(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	if p = s.pair(); p.Role != meta.Standby {
		return nil, errChanged
	}
	if !p.HandBack.wanted() || p.HandBack.Discard != discard { // a new request would cut off the running round
		err = s.edit(ctx, p, func(p *pair) meta.PairRole {
			p.HandBack = handBack{Deadline: time.Now().Add(handBackTime), Discard: discard,
				Restored: p.HandBack.Restored, Unlisted: p.HandBack.Unlisted}
			return p.Role
		})
	}
	if err != nil {
		return nil, err
	}
	for p = s.pair(); p.HandBack.wanted(); p = s.pair() {
		if !tasks.Sleep(ctx, pollPause) {
			return nil, ctx.Err()
		}
	}
	h := p.HandBack
	restored := andMore(h.Restored, h.Unlisted)
	switch {
	case p.Role != meta.Standby:
		return nil, errChanged
	case h.Failure != "" || !h.Deadline.IsZero():
		why := cmp.Or(h.Failure, p.Report.Error, "the time is over")
		if len(restored) > 0 {
			why += "; restored so far: " + strings.Join(restored, ", ")
		}
		return nil, status.Errorf(codes.Aborted, "%d messages are handed back, and the command must be repeated for the rest: %s",
			h.Messages, why)
	case len(restored) > 0 || p.Unanswered > 0:
		_ = s.edit(ctx, p, func(p *pair) meta.PairRole { // after a failure, the next call lists them again
			p.HandBack.Restored, p.HandBack.Unlisted, p.Unanswered = nil, 0, 0
			return p.Role
		})
	}
	var report check.Report
	checkAnswered(&report, p.Unanswered)
	for _, c := range p.Report.Kept.Copies {
		report.Failf("the standby still keeps %d messages of %v: %s", c.Messages, check.Queue(c.VHost, c.Name), c.Reason)
	}
	return &adminv1.HandBackResponse{Messages: h.Messages, Restored: restored, Differences: h.Differences, Check: report.Proto()}, nil
}

func (s *Service) mayHandBack(ctx context.Context, p *pair) error {
	if p.Role == meta.Unpaired {
		return errUnpaired
	} else if p.Role != meta.Standby {
		return refusef("this cluster is %s, and a hand-back runs on a standby", roleNames[p.Role])
	}
	other := s.partnerOf(p)
	defer other.close()
	a, err := other.ask(ctx, &request{Op: opHistory})
	if err == nil && !a.Round.History.Proven {
		return refusef("a hand-back needs %s or later on all nodes of both clusters", meta.Release06)
	}
	return err
}

// serveHandBack carries out the request, and stores its outcome.
func (f *follower) serveHandBack(ctx context.Context) (err error) {
	// The first round brings the definitions, and the second finds the losses that nobody has announced.
	for i := 0; i < 2 && err == nil; i++ {
		_, err = f.round(ctx)
	}
	h := &f.pair.HandBack
	if err == nil || err == errWentBack {
		err = f.releaseAll(ctx, h)
	}
	if err == errChanged || ctx.Err() != nil {
		return err
	}
	if err != nil {
		h.Failure = textOf(err)
	}
	h.Deadline = time.Time{}
	f.reportKept()
	return f.s.store(ctx, f.pair)
}

// releaseAll hands back or discards all that is kept. The feeds must be opened anew afterwards.
func (f *follower) releaseAll(ctx context.Context, h *handBack) error {
	own := f.s.broker.State()
	if !h.Discard {
		if err := f.handBack(ctx, own, h); err != nil {
			return err
		}
		if err := f.handBackStranded(ctx, own, h); err != nil {
			return err
		}
	}
	list := f.keptAt(own, owed)
	if h.Discard {
		list = f.keptAt(own, suspected, owed)
	}
	var discarded check.Report
	for i, k := range list {
		if c := own.QueueByID(k.Copy); h.Discard {
			discarded.LeaveOut(objectOf(c), k.Messages+f.strandedFor(own, k), "a hand-back has discarded them")
		}
		if h.Discard || own.QueueByID(k.Copy).Role() == meta.RoleMQTTStore {
			h.Messages += k.Messages
		}
		h.Messages += f.strandedFor(own, k)
		list[i].Targets, list[i].Stranded = nil, 0
		list[i].Stage, list[i].Apart, list[i].Discarded = released, k.bars(), h.Discard
	}
	if err := f.keep(ctx, list...); err != nil {
		return err
	}
	discarded.Record(ctx, f.s.broker)
	if rest := f.keptAt(own, suspected); len(rest) > 0 {
		return fmt.Errorf("%s cannot be compared: start its nodes in both clusters", describe(own.QueueByID(rest[0].Copy)))
	}
	f.s.log.Info("the standby no longer keeps losses of its primary", "queues", len(list), "messages", h.Messages, "discarded", h.Discard)
	if f.pair.Branch.Index != 0 {
		return f.joinBranch(ctx)
	}
	return nil
}

// handBack sends the definitions that the owed copies need, their messages, and then what refers to those.
func (f *follower) handBack(ctx context.Context, own *meta.State, h *handBack) error {
	c := f.s.newQueueSender(f.life, f.pair, f.ask)
	c.wentBack, c.whole = f.pair.Branch.Index != 0, true
	restore := c.request(opRestore)
	for _, k := range f.keptAt(own, owed) {
		restore.Queues[k.Copy] = own.QueueByID(k.Copy)
		c.held[k.Copy] = &holding{Stream: streamHolding{Next: k.Offset},
			Queue: queue.CopyInventory{Present: queue.Union(slices.Concat(outside(k.Lost), k.Returned))}}
	}
	if len(c.held) == 0 && !c.wentBack {
		return nil
	}
	restore.Definitions = *own.Since(nil, meta.ThroughStandby)
	a, err := f.ask(ctx, restore)
	if err != nil {
		return err
	}
	h.addRestored(a.Restored)
	h.Differences = a.Differences
	if err := f.s.store(ctx, f.pair); err != nil {
		return err
	}
	if a.Unfinished != "" {
		return errors.New(a.Unfinished)
	}
	c.save = func(ctx context.Context, taken map[uint64]uint64) error {
		f.pair.Unanswered--
		var list []kept
		for id, n := range taken {
			k := f.kept[id]
			if own.QueueByID(id).Role() == meta.RoleMQTTStore { // it also sends what the primary has
				continue
			}
			k.Returned, k.Offset, k.Messages = c.held[id].Queue.Present, c.held[id].Stream.Next, k.Messages-min(n, k.Messages)
			h.Messages += n
			list = append(list, k)
		}
		if err := f.keep(ctx, list...); err != nil {
			return err
		}
		h.Deadline = time.Now().Add(handBackTime)
		f.reportKept()
		return f.s.store(ctx, f.pair)
	}
	err = c.run(ctx)
	errNames := f.handBackNames(ctx, own, c) // one full queue must not cost the streams their names
	return cmp.Or(err, errNames)
}

// handBackNames sends the stored offsets and the publishers of streams.
func (f *follower) handBackNames(ctx context.Context, own *meta.State, c *queueSender) error {
	send := c.request(opRescue)
	for id := range c.held {
		if q := own.QueueByID(id); q.IsStream() {
			send.Queues[id], send.Parcels[id] = q, new(parcel)
		}
	}
	for id, r := range f.s.deliver(ctx, opHold, f.pair.Revision, send.Parcels) {
		if err := r.err(); err != nil {
			return err
		}
		send.Parcels[id] = &parcel{Probe: r.Holding}
	}
	a, err := f.ask(ctx, send)
	if err != nil {
		return err
	}
	for _, r := range a.Receipts {
		err = errors.Join(err, r.err())
	}
	return err
}
