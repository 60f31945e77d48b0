package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	tick = 250 * time.Millisecond
	// pause is the time between two looks at the alarms, two saves, and two attempts of any kind.
	pause = time.Second
	// surveyPause is the least time between surveys. They take at most 1/surveyShare of the time.
	surveyPause = 5 * time.Second
	surveyShare = 20
	// maxFailures is how often in a row the alarms or the firehose may be out of reach. It is no
	// duration, because this node may have been suspended.
	maxFailures = 10
)

// run is one run of the job, on one node.
type run struct {
	*Service
	number  int // see record.Runs
	source  *migrate.Source
	base    baseline
	tally   *tally
	tracing tracing // belongs to keepTracing while that runs
}

// runJob takes the trial from any phase to its end.
func (s *Service) runJob(ctx context.Context, id string) error {
	for r := recordIn(s.broker.State()); r.Phase == preparing && time.Now().Before(r.Until); r = recordIn(s.broker.State()) {
		if !tasks.Sleep(ctx, tick) {
			return nil
		}
	}
	var r *run
	err := s.change(ctx, func(stored *record, state *meta.State) error {
		if stored.Source.ID != id || !stored.active() {
			return errSuperseded
		}
		if stored.Phase == preparing {
			stored.stop("its start was interrupted")
		}
		if stored.Runs > 0 && stored.Phase == running {
			stored.Findings.gap("what was published while no node here ran the trial")
		}
		stored.Runs++
		r = &run{Service: s, number: stored.Runs, source: &stored.Source, base: decodeBaseline(state.Migration().Seen),
			tally: newTally(stored.Findings), tracing: tracing{source: &stored.Source, switches: stored.Switches}}
		return nil
	})
	if err != nil {
		return err
	}
	if recordIn(s.broker.State()).Phase == running {
		if err := r.replay(ctx); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		if done, err := r.windUp(ctx); done || err != nil {
			return err
		}
		tasks.Sleep(ctx, pause)
	}
	return nil
}

// save stores the findings and what edit changes, unless a later run has begun.
func (r *run) save(ctx context.Context, edit func(*record)) error {
	return r.change(ctx, func(stored *record, _ *meta.State) error {
		if stored.Source.ID != r.source.ID || stored.Runs != r.number || !stored.active() {
			return errSuperseded
		}
		stored.Findings, stored.Error = r.tally.snapshot()
		edit(stored)
		return nil
	})
}

func (r *run) saveSwitches(ctx context.Context) error {
	return r.save(ctx, func(stored *record) { stored.Switches = r.tracing.switches })
}

// errOver is the cause of an end that the record asks for.
var errOver = errors.New("the trial is over")

// replay works until the trial is to end or the job leaves this node.
func (r *run) replay(job context.Context) error {
	ctx, stop := context.WithCancelCause(job)
	defer stop(nil)
	reading, stopReading := context.WithCancel(job)
	var readers, watchers sync.WaitGroup
	defer readers.Wait()
	defer stopReading()
	start := func(ctx context.Context, group *sync.WaitGroup, work func(context.Context) error) {
		group.Go(func() { stop(contain.Call(contain.Link, func() error { return work(ctx) })) })
	}
	var taps []*tap
	lastCall := make(chan struct{})
	for _, vhost := range r.tally.current().traced(r.source.VHosts) {
		t := &tap{run: r, vhost: vhost, lastCall: lastCall}
		taps = append(taps, t)
		start(reading, &readers, t.keepReading)
	}
	start(ctx, &watchers, r.watchRecord)
	start(ctx, &watchers, r.watchResources)
	start(ctx, &watchers, r.keepJudging)
	start(ctx, &watchers, r.keepTending)
	start(ctx, &watchers, func(ctx context.Context) error { return r.keepTracing(ctx, taps) })
	<-ctx.Done()
	why := context.Cause(ctx)
	if why != errOver {
		stopReading() // frees the queues at RabbitMQ at once
	}
	watchers.Wait()
	if why == errSuperseded || context.Cause(job) == link.ErrFenced {
		return why // the switches may be another node's by now
	}
	if job.Err() != nil {
		return r.leave(job)
	}
	if err := r.beginEnd(job, why); err != nil {
		return err
	}
	close(lastCall)
	defer time.AfterFunc(grace, stopReading).Stop()
	readers.Wait()
	return r.conclude(job)
}

// leave puts tracing back when this node stops, because no other may follow. The next run switches
// it on again.
func (r *run) leave(job context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(job), grace)
	defer cancel()
	half, cancel := context.WithTimeout(ctx, grace/2)
	defer cancel()
	if err := r.tracing.putBack(half); err != nil {
		r.log.Warn("tracing stays on at RabbitMQ until a node resumes the trial", "from", r.source.From, "error", err)
	}
	r.tally.skipSuspects()
	return r.saveSwitches(ctx)
}

// beginEnd relieves RabbitMQ first, because a save may have to wait.
func (r *run) beginEnd(job context.Context, why error) error {
	ctx, cancel := context.WithTimeout(job, grace)
	defer cancel()
	r.tally.report("tracing", r.tracing.putBack(ctx)) // windUp tries again
	reason := ""
	if why != errOver {
		reason = why.Error()
		r.log.Warn("the trial stops", "from", r.source.From, "reason", reason)
	}
	return r.save(job, func(stored *record) {
		stored.Switches = r.tracing.switches
		stored.stop(reason)
	})
}

// conclude judges the last suspects, and counts the last refusals.
func (r *run) conclude(job context.Context) error {
	ctx, cancel := context.WithTimeout(job, 2*grace)
	defer cancel()
	r.tend(ctx)
	_, _ = r.survey(ctx) // after an error the suspects are still there
	r.tally.skipSuspects()
	return r.saveSwitches(job)
}

// windUp makes one attempt to leave RabbitMQ as it was, and checks that. The user goes last, because
// the rest needs it.
func (r *run) windUp(ctx context.Context) (done bool, _ error) {
	before := recordIn(r.broker.State())
	failure, hasUser := r.tracing.putBack(ctx), before.HasUser
	if err := r.saveSwitches(ctx); err != nil {
		return false, err
	}
	var unchecked error // no further attempt could log in
	if failure == nil && r.source.Login.User != "" {
		failure = sweepOrFail(ctx, r.source)
		if migrate.Refused(failure, http.StatusUnauthorized) {
			failure, unchecked = nil, failure
		}
	}
	if hasUser && r.source.Login.User != "" && (failure == nil || before.Forced) {
		err := r.source.Dismiss(ctx)
		hasUser = err != nil
		if !migrate.Refused(err, http.StatusUnauthorized) { // no further attempt could log in
			failure = cmp.Or(failure, err)
		}
	}
	done = failure == nil || before.Forced
	return done, r.save(ctx, func(stored *record) {
		stored.HasUser, stored.Error = hasUser, ""
		if err := cmp.Or(failure, unchecked); err != nil {
			stored.Error = err.Error()
		}
		if done {
			stored.Phase, stored.Source = ended, stored.Source.WithoutLogin()
			stored.noteAdded(r.broker.State())
		}
	})
}

func (r *run) over() bool {
	stored := recordIn(r.broker.State())
	return stored.Phase != running || !time.Now().Before(stored.Until)
}

func (r *run) watchRecord(ctx context.Context) error {
	for !r.over() && tasks.Sleep(ctx, tick) {
	}
	return errOver
}

// watchResources ends the trial at an alarm, and if it would not see one.
func (r *run) watchResources(ctx context.Context) error {
	api := r.source.API()
	defer api.Close()
	for failures := 0; ctx.Err() == nil; tasks.Sleep(ctx, pause) {
		limited, cancel := context.WithTimeout(ctx, grace)
		err := checkResources(limited, api)
		cancel()
		failures++
		switch {
		case err == nil:
			failures = 0
		case errors.Is(err, errHazard):
			return err
		case failures == maxFailures:
			return fmt.Errorf("RabbitMQ's alarms cannot be read: %w", err)
		}
	}
	return nil
}

func (r *run) keepJudging(ctx context.Context) error {
	return repeat(ctx, func() error {
		there, err := r.survey(ctx)
		if ctx.Err() == nil {
			r.tally.report("survey", err)
		}
		if err != nil {
			return nil
		}
		return checkFirehose(there, recordIn(r.broker.State()).Switches)
	})
}

// repeat calls f at the pace of surveys until it fails or ctx ends.
func repeat(ctx context.Context, f func() error) error {
	for ctx.Err() == nil {
		begin := time.Now()
		if err := f(); err != nil {
			return err
		}
		tasks.Sleep(ctx, min(max(surveyPause, surveyShare*time.Since(begin)), 6*surveyPause))
	}
	return nil
}

// survey reads both brokers, and judges the suspects that there were before. It returns RabbitMQ's
// topology.
func (r *run) survey(ctx context.Context) (*migrate.Topology, error) {
	suspects := r.tally.pending()
	if err := r.countPublished(ctx); err != nil {
		return nil, err
	}
	there, err := r.source.Topology(ctx)
	if err != nil {
		return nil, err
	}
	here, err := r.source.TopologyHere(ctx, r.migrations)
	if err != nil {
		return nil, err
	}
	j := newJudge(r.base, there, here)
	for _, s := range suspects {
		outcome, text := j.judge(&s)
		r.tally.settle(&s, outcome, text)
	}
	r.tally.edit(func(f *findings) { f.noteClients(there.Clients) })
	return there, nil
}

func (r *run) countPublished(ctx context.Context) error {
	api := r.source.API()
	defer api.Close()
	var vhosts []struct {
		Name  string
		Stats any `json:"message_stats"` // a list if it is empty
	}
	if err := api.Statistics(ctx, "vhosts?columns=name,message_stats.publish", &vhosts); err != nil {
		return err
	}
	var total uint64
	traced := r.tally.current().traced(r.source.VHosts)
	for _, v := range vhosts {
		stats, _ := v.Stats.(map[string]any)
		if n, _ := stats["publish"].(float64); slices.Contains(traced, v.Name) {
			total += uint64(n)
		}
	}
	r.tally.edit(func(f *findings) { f.notePublished(total) })
	return nil
}
