package link

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Supervisor runs this node's share of the cluster's jobs. It is safe for concurrent use. Without
// jobs it has no goroutine.
//
// The leader of the metadata assigns a job that has no owner, or whose owner's run has ended. It
// never takes a job from a live node: that node stops the job first and then gives it back.
type Supervisor struct {
	Dialer
	log       jobLog
	fence     fence
	life      context.Context // ends with Close
	end       context.CancelFunc
	wake      chan struct{}
	running   sync.WaitGroup
	notBefore time.Time // of the first round; Start sets it

	planning sync.Mutex // held during Kind.Plan; taken before mu

	mu        sync.Mutex
	kinds     []*plannedKind
	workers   map[Key]*worker
	changed   condition
	looping   bool
	proposing bool
}

type plannedKind struct {
	Kind
	stale bool         // guarded by Supervisor.mu
	jobs  map[Key]*Job // guarded by Supervisor.planning; replaced, never changed in place
}

// NewSupervisor returns a supervisor for d.Broker. nodeTimeout is the time after which the cluster
// takes a silent node for dead.
func NewSupervisor(d Dialer, nodeTimeout time.Duration, log *slog.Logger) *Supervisor {
	d.down = new(sync.Map)
	s := &Supervisor{Dialer: d, log: jobLog{to: log}, wake: make(chan struct{}, 1), workers: make(map[Key]*worker),
		fence: fence{cluster: d.Broker.Cluster(), nodeTimeout: nodeTimeout}}
	s.life, s.end = context.WithCancel(context.Background())
	d.Broker.OnChange(s.follow)
	return s
}

// Register adds a kind of jobs. It must precede Start.
func (s *Supervisor) Register(k Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kinds = append(s.kinds, &plannedKind{Kind: k, stale: true})
}

// Start begins to run jobs, whose local ends connect to server. It does not wait for them.
func (s *Supervisor) Start(server *frontend.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Server = server
	for range s.Broker.State().Assignments() {
		s.notBefore = time.Now().Add(headStart)
		break
	}
	s.review()
}

// Close stops the jobs gracefully, or at once when ctx ends. The returned function waits for jobs
// that are still inside a call to the cluster.
func (s *Supervisor) Close(ctx context.Context) (wait func()) {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.Yield(ctx)
	return s.running.Wait
}

// Yield stops the jobs of a node that drains or stops, before its connections are closed: first
// gracefully, and at once when ctx ends.
func (s *Supervisor) Yield(ctx context.Context) {
	var list []*worker
	s.mu.Lock()
	for _, w := range s.workers {
		w.stop(ErrMoved)
		list = append(list, w)
	}
	s.mu.Unlock()
	for _, w := range list {
		select {
		case <-w.done:
		case <-ctx.Done():
			w.stop(ErrFenced)
		}
	}
}

// Warn logs what an operator must learn of a job. Unlike changes of state, it is never left out.
func (s *Supervisor) Warn(text string, args ...any) { s.log.to.Warn(text, args...) }

// Changed returns a channel that is closed at the next change of the metadata.
func (s *Supervisor) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed.next()
}

func (s *Supervisor) follow(state *meta.State, changes []meta.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.wake()
	matters := slices.ContainsFunc(changes, func(c meta.Change) bool {
		_, node := c.Entity().(*meta.Node)
		_, assignment := c.Entity().(*meta.Assignment)
		return node && s.looping || assignment
	})
	affected := func(k *plannedKind) bool {
		return slices.ContainsFunc(changes, func(c meta.Change) bool { return c.ChangesPairing() || k.Affected(state, c) })
	}
	all := changes == nil || slices.ContainsFunc(s.kinds, func(k *plannedKind) bool { return k.Suspends != nil && affected(k) })
	for _, k := range s.kinds {
		if all || affected(k) {
			k.stale, matters = true, true
		}
	}
	if matters {
		s.review()
	}
}

// review makes the loop look at the jobs again. mu is held.
func (s *Supervisor) review() {
	tasks.Signal(s.wake)
	if !s.looping && s.Server != nil && s.life.Err() == nil {
		s.looping = true
		s.running.Go(s.loop)
	}
}

// plan holds the jobs by kind.
type plan map[string]map[Key]*Job

// runnable returns a job unless it is unknown or disabled.
func (p plan) runnable(k Key) *Job {
	if j := p[k.Kind][k]; j != nil && j.Disabled == "" {
		return j
	}
	return nil
}

// plan returns the current jobs.
func (s *Supervisor) plan() plan {
	s.planning.Lock()
	defer s.planning.Unlock()
	p := make(plan)
	for _, k := range s.kinds {
		s.mu.Lock()
		stale := k.stale
		k.stale = false
		s.mu.Unlock()
		if stale {
			k.jobs = make(map[Key]*Job)
			state := s.Broker.State()
			suspension := s.suspension(state)
			for _, j := range k.Plan(state) {
				j.Kind = k.Name
				if suspension != nil && !k.AnyRole {
					j.Disabled = suspension.Error()
				}
				k.jobs[j.Key] = &j
			}
		}
		p[k.Name] = k.jobs
	}
	return p
}

// suspension returns why only jobs with Kind.AnyRole may run, or nil.
func (s *Supervisor) suspension(state *meta.State) error {
	if !state.Serves() {
		return state.Refusal()
	}
	for _, k := range s.kinds {
		if k.Suspends == nil {
			continue
		}
		if err := k.Suspends(state); err != nil {
			return err
		}
	}
	return nil
}

// Statuses returns all jobs of a kind, by vhost and name.
func (s *Supervisor) Statuses(kind string) (list []Status) {
	jobs, state := s.plan()[kind], s.Broker.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, j := range jobs {
		one := Status{Key: key, Details: j.Details, State: Starting, Reason: "it waits for a node", Backlog: -1}
		switch a, w := state.Assignment(key), s.workers[key]; {
		case j.Disabled != "":
			one.State, one.Reason = Disabled, j.Disabled
		case !holds(state, a):
		case w != nil && w.runs(j, a):
			one = w.reporter.Status()
		default:
			one.Node, one.Reason = a.Owner.Node, "its node has not started it, or is cut off"
		}
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b Status) int {
		return cmp.Or(strings.Compare(a.VHost, b.VHost), strings.Compare(a.Name, b.Name))
	})
	return list
}

// Restart makes the node that has a job stop it gracefully and start it again. It does not wait for
// that. Errors: ErrNoJob, and those of a change of the metadata.
func (s *Supervisor) Restart(ctx context.Context, k Key) error {
	if s.plan().runnable(k) == nil {
		return ErrNoJob
	}
	a := s.Broker.State().Assignment(k)
	if a == nil {
		return nil // it is about to start
	}
	_, err := s.Broker.Cluster().Propose(ctx, meta.AssignJobs{Assignments: []meta.Assignment{*a}})
	return err
}
