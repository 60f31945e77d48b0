package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/shell"
)

// Reporter keeps the Status of a job. It is safe for concurrent use, and its zero value is ready.
type Reporter struct {
	log     *jobLog       // nil: nothing is logged
	halt    chan struct{} // closed to make the job's pumps stop at once
	fence   *fence        // nil outside a Supervisor
	changed func(*Status) // called under mu with each new state, unless it is nil

	mu             sync.Mutex
	status         Status
	pumps          map[*figures]figures // the last report of each running pump
	failureHistory failureHistory
	logged         string // the trouble that was logged last
}

// figures are what one pump reports.
type figures struct {
	pending, backlog int
	blocked          error
	// These count since the last report.
	forwarded, repeated, dropped, skipped uint64
}

// Status returns the job's status.
func (r *Reporter) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, backlog := r.status, int64(0)
	for _, f := range r.pumps {
		s.Pending += int64(f.pending)
		if f.backlog >= 0 {
			backlog += int64(f.backlog)
			s.Backlog = backlog
		}
	}
	return s
}

// Running reports that the job has connected.
func (r *Reporter) Running(source, destination URI) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Source, r.status.Destination = source.String(), destination.String()
	r.enter(Running, nil)
}

// SetBacklog sets the backlog that is shown while no pump knows it.
func (r *Reporter) SetBacklog(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Backlog = n
}

// SetRemaining reports that the job ends after n more messages.
func (r *Reporter) SetRemaining(n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Goal = r.status.Forwarded + r.status.Dropped + n
}

// block reports that the job waits for its destination before it starts a pump.
func (r *Reporter) block(why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.enter(Blocked, errors.New(why))
}

// ended records the end of an attempt.
func (r *Reporter) ended(state State, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.status.Failures++
	}
	r.enter(state, err)
}

// enter changes the state. It logs trouble when it differs from the last, and its end. mu is held.
func (r *Reporter) enter(state State, cause error) {
	s, now := &r.status, time.Now()
	if s.State != state {
		if s.State, s.Since = state, now; r.changed != nil {
			defer r.changed(s)
		}
	}
	level := slog.LevelInfo
	trouble := describe(cause)
	s.Reason, s.Cause = trouble, cause
	if trouble != "" {
		s.LastError, s.LastErrorAt, level = trouble, now, slog.LevelWarn
	}
	if r.log != nil && trouble != r.logged {
		r.log.print(level, s)
	}
	r.logged = trouble
}

// describe returns the text of trouble, which may be nil.
func describe(trouble error) string {
	if trouble == nil {
		return ""
	}
	return trouble.Error()
}

// update takes over a pump's figures and resets its counts.
func (r *Reporter) update(f *figures, last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.status
	if f.forwarded > 0 {
		s.LastMessage = time.Now()
	}
	s.Forwarded += f.forwarded
	s.Repeated += f.repeated
	s.Dropped += f.dropped
	s.Skipped += f.skipped
	f.forwarded, f.repeated, f.dropped, f.skipped = 0, 0, 0, 0
	if r.pumps == nil {
		r.pumps = make(map[*figures]figures)
	}
	before := r.pumps[f].blocked
	if r.pumps[f] = *f; last {
		delete(r.pumps, f)
	}
	if describe(r.pumps[f].blocked) == describe(before) {
		return
	}
	for _, other := range r.pumps {
		if other.blocked != nil {
			r.enter(Blocked, other.blocked)
			return
		}
	}
	r.enter(Running, nil)
}

// logLines is how many lines all jobs of a node may log in a minute.
const logLines = 20

// jobLog is a log that many failing jobs cannot flood.
type jobLog struct {
	to *slog.Logger

	mu    sync.Mutex
	since time.Time
	lines int
}

func (l *jobLog) print(level slog.Level, s *Status) {
	l.log(level, "a link has changed its state", "kind", s.Kind, "vhost", s.VHost, "name", s.Name, "state", s.State, "reason", s.Reason)
}

func (l *jobLog) note(text string, args ...any) { l.log(slog.LevelWarn, text, args...) }

func (l *jobLog) log(level slog.Level, text string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= time.Minute {
		l.since, l.lines = time.Now(), 0
	}
	switch l.lines++; {
	case l.lines < logLines:
		l.to.Log(context.Background(), level, text, args...)
	case l.lines == logLines:
		l.to.Warn(fmt.Sprintf("further changes of links are not logged for up to a minute; %s lists those in trouble",
			shell.Anywhere("doctor")))
	}
}
