package link

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// pollEvery is the longest interval at which a node with jobs checks what the metadata do not
	// tell: who leads, and which nodes it reaches.
	pollEvery = 500 * time.Millisecond
	// headStart is how long a node that starts with jobs leaves the processors to the clients that
	// connect again, before it parses and starts all those jobs.
	headStart = 250 * time.Millisecond
	// maxAssignments bounds one command.
	maxAssignments = 500
)

// loop reconciles until there are no jobs and no assignments.
func (s *Supervisor) loop() {
	tasks.Sleep(s.life, time.Until(s.notBefore))
	longest := s.fence.nodeTimeout / 8
	poll := time.Tick(min(pollEvery, longest))
	s.fence.contact = time.Now()
	var last round
	for {
		woken := false
		select {
		case <-s.life.Done():
			return
		case <-s.wake:
			woken = true
		case <-poll:
		}
		fenced, overdue := s.fence.check(s.life), s.Broker.Cluster().Overdue()
		if !woken && !last.unsettled && fenced == last.fenced && slices.Equal(overdue, last.overdue) && !s.fence.expired() {
			s.fence.renew()
			continue
		}
		begin := time.Now()
		// The state is read first, so that the plan has the jobs of all its assignments.
		last = round{state: s.Broker.State(), run: s.Broker.Cluster().Run(), fenced: fenced, overdue: overdue}
		last.plan = s.plan()
		if !s.reconcile(&last) {
			return
		}
		// A burst of changes, such as an import, gets a fifth of a processor at most.
		tasks.Sleep(s.life, min(4*time.Since(begin), longest))
	}
}

// holds reports whether a names a run that has not ended.
func holds(s *meta.State, a *meta.Assignment) bool {
	if a == nil {
		return false
	}
	n := s.Node(a.Owner.Node)
	return n != nil && !n.Ended && n.Incarnation == a.Owner.Incarnation
}

// round is one comparison of what should run with what does.
type round struct {
	state   *meta.State
	plan    plan
	run     meta.Owner
	fenced  bool
	overdue []meta.Owner // see membership.Cluster.Overdue

	load      map[string]int // jobs of each node that can take more
	mine      map[Key]error  // this node's jobs, with the reason to give each back, or nil
	changes   []meta.Assignment
	used      bool // there are jobs or assignments
	unsettled bool // another round is needed even if the metadata stay the same
}

// holds also requires that the run is not overdue. Its fence has stopped the job otherwise.
func (r *round) holds(a *meta.Assignment) bool {
	return holds(r.state, a) && !slices.Contains(r.overdue, a.Owner)
}

// reconcile carries out a round. It returns false if the loop is to end.
func (s *Supervisor) reconcile(r *round) bool {
	c := s.Broker.Cluster()
	r.load, r.mine = make(map[string]int), make(map[Key]error)
	for n := range r.state.Nodes() {
		if !n.Ended && n.Incarnation > 0 && !n.Draining && c.Reachable(n.Name) {
			r.load[n.Name] = 0
		}
	}
	r.examine()
	r.assign()
	if r.unsettled = r.unsettled || len(r.changes) > 0; !c.Meta().IsLeader() {
		r.changes = nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return false
	}
	s.adjustWorkers(r)
	if len(r.changes) > 0 && !s.proposing {
		// The loop must stay free to stop jobs while a proposal waits for a lost majority.
		s.proposing = true
		change := meta.AssignJobs{Assignments: r.changes[:min(len(r.changes), maxAssignments)]}
		s.running.Go(func() { s.propose(change) })
	}
	s.looping = r.used || len(s.workers) > 0 || len(s.wake) > 0
	return s.looping
}

func (s *Supervisor) propose(change meta.AssignJobs) {
	_, err := s.Broker.Cluster().Propose(s.life, change)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proposing = false; err != nil {
		s.log.to.Debug("links could not be assigned, trying again", "error", err)
		return
	}
	s.review()
}

// examine goes through the assignments. It counts the load, finds this node's jobs, and deletes
// what dead nodes have left of removed jobs.
func (r *round) examine() {
	for a := range r.state.Assignments() {
		r.used = true
		j := r.plan.runnable(a.JobKey)
		if !r.holds(a) {
			if j == nil && r.plan[a.Kind] != nil {
				r.release(a)
			}
			continue
		}
		if r.available(a.Owner.Node) {
			r.load[a.Owner.Node]++
		}
		switch {
		case a.Owner.Node != r.run.Node:
		case a.Owner != r.run:
			r.unsettled = true // this node is just beginning that run
		case j == nil:
			r.mine[a.JobKey] = ErrRemoved
		case !r.available(r.run.Node) || r.pinnedElsewhere(j):
			r.mine[a.JobKey] = ErrMoved
		default:
			r.mine[a.JobKey] = nil
		}
	}
}

func (r *round) available(node string) bool {
	_, ok := r.load[node]
	return ok
}

func (r *round) pinnedElsewhere(j *Job) bool {
	if j.Pinned == nil {
		return false
	}
	r.unsettled = true
	node := j.Pinned()
	return node != r.run.Node && r.available(node)
}

func (r *round) release(a *meta.Assignment) {
	r.changes, r.unsettled = append(r.changes, meta.Assignment{JobKey: a.JobKey, Epoch: a.Epoch}), true
}

// assign finds a node for each job that has none.
func (r *round) assign() {
	for _, jobs := range r.plan {
		for key, j := range jobs {
			old := r.state.Assignment(key)
			if j.Disabled != "" || r.holds(old) {
				continue
			}
			r.used, r.unsettled = true, true
			node := r.choose(j)
			if !r.available(node) {
				continue
			}
			r.load[node]++
			a := meta.Assignment{JobKey: key, Owner: meta.Owner{Node: node, Incarnation: r.state.Node(node).Incarnation}}
			if old != nil {
				a.Epoch = old.Epoch
			}
			r.changes = append(r.changes, a)
		}
	}
}

func (r *round) choose(j *Job) (best string) {
	if j.Pinned != nil {
		return j.Pinned()
	}
	if r.available(j.Near) {
		return j.Near
	}
	for node, jobs := range r.load {
		if best == "" || jobs < r.load[best] {
			best = node
		}
	}
	return best
}

// adjustWorkers stops and starts this node's jobs, and gives back those that have stopped for good.
// mu is held.
func (s *Supervisor) adjustWorkers(r *round) {
	for key, w := range s.workers {
		switch why, mine := r.mine[key]; {
		case !mine || r.fenced:
			w.stop(ErrFenced)
		case why != nil:
			w.stop(why)
		case !w.runs(r.plan.runnable(key), r.state.Assignment(key)):
			w.stop(ErrRestarted)
		}
	}
	s.fence.renew()
	for key, why := range r.mine {
		switch {
		case s.workers[key] != nil || r.fenced:
		case why != nil:
			r.release(r.state.Assignment(key))
		default:
			s.startWorker(r.plan.runnable(key), r.state.Assignment(key))
		}
	}
}
