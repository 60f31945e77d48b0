package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	switchTime, maxSwitchTime = 30 * time.Second, time.Hour
	pollPause                 = 50 * time.Millisecond
)

var errUnpaired = refusef("this cluster has no primary and no standby: see %s", shell.Help("standby follow"))

// handover is the last step of a switchover. The primary steps down first, so there is none if its
// answer is lost. Neither cluster can then tell whether the other one serves.
type handover struct {
	At        time.Time
	Successor bool       // this cluster was to become the primary
	Omitted   []omission `json:",omitempty"` // with Successor
}

// omitted returns Omitted. h may be nil.
func (h *handover) omitted() []omission {
	if h == nil {
		return nil
	}
	return h.Omitted
}

const undecidedText = "the switchover was cut off, and it may be that neither cluster serves"

// remedy names the command that ends a handover which is stuck, or returns "". h may be nil. Both
// clusters name the same site, so that two operators do not make two primaries.
func (h *handover) remedy(p *pair) string {
	if h == nil || time.Since(h.At) < passTime {
		return ""
	}
	if h.Successor {
		return fmt.Sprintf("unless the other cluster serves, run %s here", promoteCommand(p.Self))
	}
	return fmt.Sprintf("run %s on the other cluster, or %s here if that one is lost",
		promoteCommand(p.Partner), promoteCommand(p.Self))
}

// endHandover notes that the other cluster has answered as the primary.
func (s *Service) endHandover(ctx context.Context, p *pair) error {
	if p.Handover == nil {
		return nil
	}
	p.Handover = nil
	return s.store(ctx, p)
}

// SwitchOver makes this standby the primary. It reports whether it was not before.
func (s *Service) SwitchOver(ctx context.Context, timeout time.Duration) (changed bool, _ error) {
	if timeout < 0 || timeout > maxSwitchTime {
		return false, invalid("timeout: want at most an hour")
	}
	s.Greet(ctx)
	p, err := s.current(ctx)
	switch {
	case err != nil || p.Role == meta.Primary:
		return false, err
	case p.Role == meta.Unpaired:
		return false, errUnpaired
	case p.Role != meta.Standby:
		return false, refusef("this cluster is %s, and a switchover runs on a standby", roleNames[p.Role])
	case p.Report.Kept.WentBack && !p.HandBack.wanted():
		return false, refusef("%v (%s)", errWentBack, shell.Offer(p.standbyID(), "standby hand-back"))
	case time.Now().After(p.Deadline):
		if err := s.checkPrimaryDisks(ctx, p); err != nil {
			return false, err
		}
		p.Deadline = time.Now().Add(cmp.Or(timeout, switchTime))
		if err := s.edit(ctx, p, func(now *pair) meta.PairRole { now.Deadline, now.Failure = p.Deadline, ""; return now.Role }); err != nil {
			return false, err
		}
	}
	for p = s.pair(); p.Role != meta.Primary; p = s.pair() {
		if time.Since(p.Deadline) > passTime {
			if remedy := p.Handover.remedy(p); remedy != "" {
				return false, status.Errorf(codes.Aborted, "%s: %s", undecidedText, remedy)
			}
			return false, status.Errorf(codes.Aborted, "the switchover has not finished, and can be repeated (a lost primary needs standby promote): %s",
				cmp.Or(p.Failure, p.Report.Error, "the time is over"))
		} else if !tasks.Sleep(ctx, pollPause) {
			return false, ctx.Err()
		}
	}
	s.broker.Cluster().WaitApplied(ctx, s.broker.State().Index())
	return true, nil
}

// switchOver is the follower's part. It stops the primary only once everything else is in place.
func (f *follower) switchOver(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, f.pair.Deadline)
	defer cancel()
	if err := f.settle(ctx, 1); err != nil {
		return err
	}
	exclusive, err := f.askOmissions(ctx, nil) // those queues end when the primary yields
	if err != nil {
		return err
	}
	yielded, err := f.ask(ctx, &request{Op: opYield, Timeout: time.Until(f.pair.Deadline)})
	if err != nil {
		return err
	}
	// New feeds compare all queues, and restore the exact states that a copy's restart has lost. The
	// second round finds what was on its way between two nodes during the first.
	f.restart()
	if f.halted = yielded.Revision; !planted.On(planted.SwitchEarly) {
		if err := f.settle(ctx, 2); err != nil {
			return err
		}
		if err := f.compareHalted(ctx); err != nil {
			return err
		}
	}
	omitted, err := f.askOmissions(ctx, exclusive)
	if err != nil {
		return err
	}
	f.pair.Handover = &handover{At: time.Now(), Successor: true, Omitted: omitted}
	if err := f.s.store(ctx, f.pair); err != nil {
		return err
	}
	own := f.s.broker.State()
	_, err = f.ask(ctx, &request{Op: opDemote, Revision: yielded.Revision, Progress: progress{Report: report{Until: f.pair.Report.Until},
		Known: own.LastID(), CutKnown: own.LastID(), Seen: f.s.broker.Meta().Hash(own.Index())}})
	return err // learn has promoted this cluster
}

// settle runs rounds until so many in a row find no obstacle.
func (f *follower) settle(ctx context.Context, rounds int) error {
	for clear, last := 0, ""; clear < rounds; clear++ {
		r, err := f.round(ctx)
		if err != nil && last != "" && time.Until(f.pair.Deadline) < pollPause {
			return errors.New(last)
		} else if err != nil {
			return err
		}
		if why := f.obstacle(r); why != "" {
			if clear, last = -1, why; !r.changed {
				tasks.Sleep(ctx, 2*pollPause)
			}
		}
	}
	return nil
}

func (f *follower) obstacle(r *round) string {
	// A halted queue takes such messages whatever its limit.
	maps.DeleteFunc(r.lagging, func(_ uint64, why string) bool { return why == relayLag && f.halted == 0 })
	switch {
	case len(f.silent) > 0 && r.version < meta.FeatureFence:
		return "the primary's release needs all of its nodes: " + slices.Min(slices.Collect(maps.Values(f.silent)))
	case len(r.lagging) > 0:
		return f.laggards(r)[0].String()
	case !slices.Equal(slices.Sorted(maps.Keys(f.silent)), r.absent):
		return "nodes of the primary come and go"
	case len(f.unconverted()) > 0:
		return "a queue is being converted"
	case f.halted != 0 && (r.changed || !f.defined()):
		return cmp.Or(r.busy, "the primary still changes")
	}
	return r.busy
}

// yield stops a primary for a time, unless it has work that no standby can continue.
func (s *Service) yield(ctx context.Context, p *pair, timeout time.Duration) error {
	if state := s.broker.State(); len(cluster.UnfinishedRestores(state)) > 0 {
		return refusef("it has an unfinished restore")
	} else if migrate.Active(state) {
		return refusef("it is migrating from RabbitMQ")
	}
	p.Deadline = time.Now().Add(timeout)
	other := s.partnerOf(p)
	defer other.close()
	if _, err := other.ask(ctx, &request{Op: opGreet}); err != nil {
		return refusef("it could not follow afterwards (follow again with --advertise and --primary-ca): %s", textOf(err))
	}
	return s.become(ctx, p, meta.Yielding)
}

// resume lets a primary that has yielded serve again.
func (s *Service) resume(ctx context.Context, p *pair) error {
	if p.Role != meta.Yielding {
		return nil
	}
	p.Deadline = time.Time{}
	return s.become(ctx, p, meta.Primary)
}

// overdue describes a primary that has failed to resume, or returns nothing.
func (s *Service) overdue(p *pair) (failure, remedy string) {
	if p.Role != meta.Yielding || time.Since(p.Deadline) < passTime {
		return "", ""
	}
	failure, remedy = "this cluster cannot store the end of the switchover", "bring back a majority of this cluster's nodes"
	if low := s.lowDisks(); low != "" {
		failure, remedy = failure+": "+low, "free disk space in this cluster"
	}
	return failure, remedy + fmt.Sprintf(", or run %s on the other cluster", promoteCommand(p.Partner))
}

// demote makes a primary a standby, if it has not served since the last rounds.
func (s *Service) demote(ctx context.Context, p *pair, r *request) error {
	if p.Role != meta.Yielding || p.Revision != r.Revision {
		return refusef("it has ended the switchover")
	}
	if err := s.rememberReplaced(ctx, p); err != nil {
		return err
	}
	p.Generation, p.Deadline, p.Forced, p.progress = p.Generation+1, time.Time{}, false, r.Progress
	p.Handover, p.Census, p.Unskipped = &handover{At: time.Now()}, censusOf(s.broker.State()), nil
	p.CutOwn = s.broker.State().LastID()
	return s.become(ctx, p, meta.Standby)
}
