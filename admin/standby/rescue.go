package standby

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// maxHeld bounds the bytes of progress.Held. A rescue repeats the messages of what does not fit.
	maxHeld        = 2 << 20
	maxDifferences = 100
)

// encodeHeld keeps what a rescue needs of the holdings.
func encodeHeld(held map[meta.Name]*holding) []byte {
	kept, left := map[meta.Name]*holding{}, maxHeld
	for n, h := range held {
		h.Queue.Ends, h.Stream.Names = nil, nil
		numbers := 2*len(h.Queue.Present) + 2*len(h.Queue.Probes) + len(h.Digests)
		if size := len(n.VHost) + len(n.Name) + 9*numbers + 50; size <= left && (numbers > 0 || h.Stream.Next > 0 || h.Unknown) {
			kept[n], left = h, left-size
		}
	}
	var b bytes.Buffer
	_ = gob.NewEncoder(&b).Encode(kept) // nothing is held then
	return b.Bytes()
}

func decodeHeld(data []byte) map[meta.Name]*holding {
	held := map[meta.Name]*holding{}
	_ = gob.NewDecoder(bytes.NewReader(data)).Decode(&held) // likewise
	return held
}

// Rescue hands over what only this cluster has, which is superseded or a detached copy. A repeated call
// continues. It repeats a round only if a node or the link has failed during that, and then says so.
func (s *Service) Rescue(ctx context.Context) (*adminv1.RescueMessagesResponse, error) {
	s.Greet(ctx)
	p, err := s.current(ctx)
	switch {
	case err != nil:
	case p.servesBeside():
		err = s.stepBack(ctx, p)
	case p.Role != meta.Superseded:
		err = refusef("a rescue runs on a former primary that has learned of a forced promotion, and this cluster is %s", roleNames[p.Role])
	}
	if err != nil {
		return nil, err
	}
	if p, err = s.claim(ctx, meta.Superseded); err != nil {
		return nil, err
	}
	other := s.partnerOf(p)
	defer other.close()
	a, err := askLacks(ctx, other)
	if err != nil {
		return nil, err
	}
	c := s.newQueueSender(context.WithoutCancel(ctx), p, other.ask)
	var report check.Report
	if p.Pending {
		if err := s.rescue(ctx, p, c, a, &report); err != nil {
			return nil, err
		} else if a, err = other.ask(ctx, &request{Op: opLacks}); err != nil { // it also tells of the end
			return nil, err
		}
	}
	theirs, err := a.Round.Delta.Apply(nil)
	if err != nil {
		return nil, err
	}
	differences := slices.Sorted(maps.Keys(c.remarks))
	for _, e := range s.broker.State().Lacking(theirs, a.Round.Delta.Covers(), same) {
		differences = append(differences, describe(e))
	}
	var repeated []string
	for q := range s.broker.State().AllQueues() {
		h := cmp.Or(c.held[q.ID], new(holding))
		sentAny := len(h.Queue.Present) > 0 || h.Stream.Next > 0
		if h.Unknown && sentAny {
			repeated = append(repeated, describe(q))
		}
	}
	s.checkRescued(ctx, &report, p, theirs)
	return &adminv1.RescueMessagesResponse{Messages: c.messages, Differences: firstFew(differences), RepeatedQueues: firstFew(repeated),
		Check: report.Proto()}, nil
}

// askLacks asks what the successor had at its promotion. It waits a while for silent copies.
func askLacks(ctx context.Context, other *partner) (*reply, error) {
	for began := time.Now(); ; {
		a, err := other.ask(ctx, &request{Op: opLacks})
		if err != nil || len(a.Silent) == 0 || time.Since(began) > stallTime {
			return a, err
		}
		if !tasks.Sleep(ctx, roundPause) {
			return nil, ctx.Err()
		}
	}
}

// rescue sends all that the successor did not have at its promotion, and has not got since. lacks is
// its answer to opLacks.
func (s *Service) rescue(ctx context.Context, p *pair, c *queueSender, lacks *reply, report *check.Report) error {
	theirs, err := lacks.Round.Delta.Apply(nil)
	if err != nil {
		return err
	}
	own, sent, copied := s.broker.State(), decodeHeld(p.Held), decodeHeld(lacks.Progress.Held)
	if p.Rehearses() { // the other cluster has not been promoted in its place
		clear(copied)
	}
	var postponed error
	for q := range own.AllQueues() {
		h := sent[nameOf(q)]
		if h == nil && q.ID <= lacks.Progress.Known {
			h = copied[nameOf(q)]
		}
		switch {
		case !q.Lasts(meta.ThroughStandby):
		case lacks.Silent[nameOf(q)]:
			postponed = awaitsAnswer(q)
		default:
			c.held[q.ID] = cmp.Or(h, new(holding))
		}
	}
	c.halted = p.Revision
	c.letters = &letterSearch{broker: s.broker, own: own, theirs: theirs, known: lacks.Progress.Known, seen: map[meta.Entity]bool{}}
	if p.Filled == nil {
		p.Filled = map[uint64]bool{}
	}
	c.save = func(ctx context.Context, taken map[uint64]uint64) error {
		p.Unanswered--
		for id, n := range taken {
			if q := own.QueueByID(id); n > 0 && !c.detoured {
				p.Filled[id] = p.Filled[id] || theirs.AnyQueue(q.VHost, q.Name) == nil
			}
		}
		for id, h := range c.held {
			sent[nameOf(own.QueueByID(id))] = h
		}
		p.Held = encodeHeld(sent)
		return s.store(ctx, p)
	}
	err = c.run(ctx)
	if err == nil {
		err = postponed
	}
	if errors.As(err, new(stalled)) {
		return status.Errorf(codes.Aborted, "the rescue has handed over %d messages, and must be repeated for the rest "+
			"(standby follow --discard gives that up): %s", c.messages, err)
	} else if err != nil {
		return err
	}
	checkAnswered(report, p.Unanswered)
	p.progress = progress{Filled: p.Filled}
	return s.store(ctx, p)
}

// rescues reports whether r is of the rescue of a cluster that need not be the partner any more: a
// primary that this one has replaced, or a copy that it has detached.
func (p *pair) rescues(r *request) bool {
	related := p.Replaced == r.From.Cluster || r.From.Replaced == p.Self
	return (r.Op == opLacks || r.Op == opRescue) && r.From.Role == meta.Superseded && related
}
