package mqttstore

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A node publishes the wills of its clients itself, and then revokes the copies that it has left
// here. The engine takes a will over when the node's run has ended, or when the client has
// connected again while the node cannot be reached.

const (
	// willPoll is how often an engine with wills looks at their nodes.
	willPoll = 200 * time.Millisecond
	// maxPublishing bounds the wills that wait for their confirms.
	maxPublishing = 1024
)

// Nodes is what the store's leader knows of the cluster. Its methods do not block.
type Nodes interface {
	// Ended reports whether a run is over. known is false if it has not begun, as far as this node
	// knows. For listed, see Will.Listed.
	Ended(run meta.Owner, listed uint64) (ended, known bool)
	// Reachable reports whether a node answers.
	Reachable(node string) bool
	// AllReachable reports whether all nodes answer.
	AllReachable() bool
}

type will struct {
	place
	by     Author
	run    meta.Owner
	listed uint64 // see Will.Listed
	delay  time.Duration
	// due is when the delay ends, in Unix milliseconds. It is 0 until the delay begins.
	due       int64
	succeeded bool // the client has a later connection
	data      []byte
	taken     bool // the engine publishes it; stored only by seizeWill
}

// The stages of a stored will. Releases up to 0.7.0 read willSeized as willSucceeded.
const (
	willKept = iota
	willSucceeded
	willSeized
)

func (w *will) stage() uint64 {
	switch {
	case w.taken:
		return willSeized
	case w.succeeded:
		return willSucceeded
	}
	return willKept
}

// wills is guarded by Engine.mu.
type wills struct {
	byClient   map[uint64][]*will
	byRun      map[meta.Owner]map[*will]struct{} // those that are not taken
	succeeded  map[*will]struct{}                // likewise
	bytes      int64
	ready      []*will // taken, and waiting for a goroutine
	publishing int     // goroutines
	watched    bool    // a goroutine polls
}

func (w *will) cost() int64 { return int64(w.size + entryOverhead) }

func (e *Engine) findWill(by Author) *will {
	for _, w := range e.wills.byClient[by.Client] {
		if w.by == by {
			return w
		}
	}
	return nil
}

func (e *Engine) loadWill(p place, f fields) {
	w := &will{place: p, by: Author{f.number(), f.number()}, run: meta.Owner{Node: string(f.bytes()), Incarnation: f.number()},
		listed: f.number(), delay: time.Duration(f.number()), due: int64(f.number())}
	stage := f.number()
	w.succeeded, w.data = stage != willKept, f.bytes()
	e.addWill(w)
	if stage == willSeized {
		e.takeWill(w)
	}
}

// saveWill writes w, which is new or has changed.
func (e *Engine) saveWill(w *will) {
	value := appendBytes(appendNumbers([]byte{tagWill}, w.by.Client, w.by.Connection), []byte(w.run.Node))
	value = appendBytes(appendNumbers(value, w.run.Incarnation, w.listed, uint64(w.delay), uint64(w.due), w.stage()), w.data)
	e.unlistWill(w)
	e.opts.Log.Submit(e.values.put(&w.place, value))
	w.data = value[len(value)-len(w.data):] // shares the log's copy
	e.addWill(w)
}

func (e *Engine) addWill(w *will) {
	s := &e.wills
	if s.byRun[w.run] == nil {
		s.byRun[w.run] = map[*will]struct{}{}
	}
	if s.byRun[w.run][w] = struct{}{}; w.succeeded {
		s.succeeded[w] = struct{}{}
	}
	s.byClient[w.by.Client], s.bytes = append(s.byClient[w.by.Client], w), s.bytes+w.cost()
	if e.stats.Wills++; !s.watched {
		s.watched = e.opts.Spawn(func() {
			for e.watchWills() && tasks.Sleep(e.ctx, willPoll) {
			}
		})
	}
}

// unwatchWill removes w from the sets that watchWills visits.
func (e *Engine) unwatchWill(w *will) {
	s := &e.wills
	if delete(s.byRun[w.run], w); len(s.byRun[w.run]) == 0 {
		delete(s.byRun, w.run)
	}
	delete(s.succeeded, w)
}

// unlistWill reverses addWill. It returns false if w is not listed.
func (e *Engine) unlistWill(w *will) bool {
	s := &e.wills
	list := s.byClient[w.by.Client]
	i := slices.Index(list, w)
	if i < 0 {
		return false
	}
	if s.byClient[w.by.Client] = slices.Delete(list, i, i+1); len(list) == 1 {
		delete(s.byClient, w.by.Client)
	}
	e.unwatchWill(w)
	s.bytes -= w.cost()
	e.stats.Wills--
	return true
}

// dropWill deletes w, which may be nil or deleted.
func (e *Engine) dropWill(w *will) {
	if w != nil && e.unlistWill(w) {
		e.values.remove(w.parts())
	}
}

// keepWill stores the will of a connection.
func (e *Engine) keepWill(by Author, given *Will) Refusal {
	ended, known := e.opts.Nodes.Ended(given.Run, given.Listed)
	w := e.findWill(by)
	switch {
	case ended || !known:
		return ErrRunEnded
	case w != nil && w.run == given.Run: // repeated
		return ""
	case e.wills.bytes+int64(len(given.Data)) > e.stats.Limit:
		return e.refuseWill(ErrWillsFull)
	case !e.intake.admit(e.wills.bytes, len(given.Data)):
		return e.refuseWill(ErrNoMemory)
	}
	e.dropWill(w) // the node has not learned that it was stored, and has begun another run
	e.saveWill(&will{by: by, run: given.Run, listed: given.Listed, delay: given.Delay, data: given.Data})
	return ""
}

// refuseWill returns the one refusal after which nodes of any release keep a will to themselves.
func (e *Engine) refuseWill(reason Refusal) Refusal {
	if e.stats.WillsRefused++; e.stats.WillsRefused == 1 {
		e.opts.Logger.Warn("MQTT wills are not stored, and are lost if their node dies", "reason", reason)
	}
	return ErrWillsFull
}

// succeed applies a new connection to the wills of its client's earlier ones. It reports whether
// the engine is publishing one of them.
func (e *Engine) succeed(by Author, resumes bool) (pending bool) {
	now := e.opts.Clock.Now()
	for _, w := range slices.Clone(e.wills.byClient[by.Client]) {
		ended, _ := e.opts.Nodes.Ended(w.run, w.listed)
		switch {
		case w.by == by || !ended && e.supersedes(w.by, by):
			continue
		case w.taken:
		case resumes && w.delay > 0 && !w.succeeded && (w.due == 0 || w.due > now):
			e.dropWill(w)
		case ended || !e.opts.Nodes.Reachable(w.run.Node):
			e.seizeWill(w)
		case !w.succeeded:
			w.succeeded = true
			e.saveWill(w)
		}
		pending = pending || w.taken
	}
	return pending
}

// owned returns the will of a connection, or nil unless its node is still the one to publish it.
func (e *Engine) owned(by Author) *will {
	w := e.findWill(by)
	if w == nil || w.taken {
		return nil
	}
	if ended, _ := e.opts.Nodes.Ended(w.run, w.listed); ended {
		return nil
	}
	return w
}

// delayWill begins the delay of a will, which may be nil, unless it has begun.
func (e *Engine) delayWill(w *will, delay time.Duration) {
	if w != nil && w.due == 0 {
		w.delay, w.due = delay, e.opts.Clock.Now()+delay.Milliseconds()
		e.saveWill(w)
	}
}

// watchWills takes over the wills that are due. It returns false if none is left to watch.
func (e *Engine) watchWills() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := &e.wills
	if e.ctx.Err() != nil {
		return false
	}
	var orphans []*will
	for run, wills := range s.byRun {
		for w := range wills {
			if ended, _ := e.opts.Nodes.Ended(run, w.listed); !ended {
				break
			}
			orphans = append(orphans, w)
		}
	}
	now := e.opts.Clock.Now()
	for _, w := range orphans {
		if w.succeeded || w.delay == 0 || w.due != 0 && w.due <= now {
			e.takeWill(w)
		} else {
			e.delayWill(w, w.delay)
		}
	}
	for w := range s.succeeded {
		if !e.opts.Nodes.Reachable(w.run.Node) {
			e.seizeWill(w)
		}
	}
	s.watched = len(s.byRun) > 0
	return s.watched
}

// seizeWill takes over the will of a client that has connected again. Its node may still run, and then
// forgets the will when it learns of this. So later leaders must publish it even if they reach that node.
func (e *Engine) seizeWill(w *will) {
	w.succeeded, w.taken = true, true
	e.saveWill(w)
	e.takeWill(w)
}

// takeWill has w published and then deleted.
func (e *Engine) takeWill(w *will) {
	s := &e.wills
	e.unwatchWill(w)
	w.taken, s.ready = true, append(s.ready, w)
	if s.publishing < maxPublishing && e.opts.Spawn(e.publishWills) {
		s.publishing++
	}
}

func (e *Engine) publishWills() {
	for w := e.nextWill(nil); w != nil; w = e.nextWill(w) {
		for !e.opts.PublishWill(e.ctx, w.by, w.data) {
			if !tasks.Sleep(e.ctx, willPoll) {
				return // the next leader publishes it
			}
		}
	}
}

// nextWill deletes a published will, which may be nil, and returns another that is not revoked.
func (e *Engine) nextWill(published *will) *will {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := &e.wills
	if e.ctx.Err() != nil {
		return nil
	}
	if published != nil {
		e.dropWill(published)
		e.stats.WillsPublished++
	}
	for len(s.ready) > 0 {
		w := s.ready[0]
		if s.ready[0], s.ready = nil, s.ready[1:]; e.findWill(w.by) == w {
			return w
		}
	}
	s.publishing--
	return nil
}
