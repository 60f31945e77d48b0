package mqttstore

import (
	"cmp"
	"container/list"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/sorted"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// DefaultLimit is the default of Options.Limit.
const DefaultLimit = 64 << 20

// sweepPause is how often expired messages and the state of deleted sessions are removed.
const sweepPause = time.Minute

// Log is the log of a store's queue.
type Log interface {
	block.Log
	// State returns a committed state, or "". It does not block.
	State(queue, name uint64) string
}

// Options configure an Engine. All fields but Limit, States, VerifyLead and Clock must be set.
type Options struct {
	ID     uint64 // of the store's queue
	VHost  string
	Log    Log
	Budget *Budget
	States []block.State // what Log holds of the queue
	Limit  int64         // bytes of retained messages, and of wills
	// State returns this node's metadata. It must not block.
	State func() *meta.State
	// AwaitsOlder reports whether another cluster has messages for Adopt. It must not block.
	AwaitsOlder func() bool
	// Deleted reports whether a queue is known to be deleted. It must not block.
	Deleted func(queue uint64) bool
	// Target returns a queue, or nil if this node does not know it.
	Target func(queue uint64) *routing.Queue
	// AwaitRoom waits until the disks have room for bytes in a queue, or ctx ends. The result is called
	// when the queue has answered. It may be nil.
	AwaitRoom func(ctx context.Context, to *routing.Queue, bytes int) (done func())
	// Routes returns those of the vhost, or nil if that is deleted.
	Routes func() *routing.VHost
	Nodes  Nodes
	// PublishWill publishes Will.Data, or gives up on it. It returns false if it cannot try yet.
	PublishWill func(ctx context.Context, by Author, data []byte) bool
	// VerifyLead precedes each request. If another leader may have been elected, it submits an entry
	// to Log, for which the answer then waits. It must not block.
	VerifyLead func()
	// Spawn runs a task in a goroutine, unless the node is stopping.
	Spawn  func(task func()) bool
	Logger *slog.Logger
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

// Engine is a store on its leader. It implements queue.Service. Its memory includes uncommitted
// changes: the queue holds back answers until they are committed, and a failed write ends the epoch.
type Engine struct {
	opts Options
	ctx  context.Context // ends with Stop
	stop context.CancelFunc

	mu         sync.Mutex // guards the rest, and orders submissions to the log
	values     values
	intake     intake
	retained   sorted.Txn[*retained] // by keyOf
	sessions   map[uint64]*session
	relay      relay
	parking    parking
	adopted    map[batchPartID]bool // what was handed back in this epoch
	tombstones tombstones
	wills      wills
	feed       *Feed // nil unless a standby follows
	stats      Stats
	sweeper    *time.Timer
	swept      time.Time
}

type session struct {
	place
	owner, number uint64
	state         []byte
}

// New starts an engine from the committed log. It does not block.
func New(o Options) *Engine {
	e := &Engine{opts: o, values: values{log: o.Log, queue: o.ID},
		intake: intake{budget: o.Budget}, sessions: map[uint64]*session{}, stats: Stats{Limit: cmp.Or(o.Limit, DefaultLimit)}}
	e.opts.States, e.relay.lines = nil, map[uint64]*line{}
	e.parking.batches, e.adopted = map[uint64]parked{}, map[batchPartID]bool{}
	e.tombstones.index, e.tombstones.latest = map[grave]*list.Element{}, map[string]*tombstone{}
	e.wills = wills{byClient: map[uint64][]*will{}, byRun: map[meta.Owner]map[*will]struct{}{}, succeeded: map[*will]struct{}{}}
	e.ctx, e.stop = context.WithCancel(context.Background())
	e.mu.Lock()
	defer e.mu.Unlock()
	e.values.recover(o.States, e.load)
	e.sweeper = time.AfterFunc(sweepPause, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.ctx.Err() == nil {
			e.sweep()
			e.ageTombstones()
			e.closeIntake()
			e.sweeper.Reset(sweepPause)
		}
	})
	return e
}

func (e *Engine) load(p place, value []byte) {
	switch f := fields(value[1:]); value[0] {
	case tagRetained:
		e.index(p, f)
	case tagSession:
		id := f.number()
		e.sessions[id] = &session{p, f.number(), f.number(), f.bytes()}
	case tagBatch:
		close(e.enqueue(p, f).committed)
	case tagParked:
		e.loadParked(p, f)
	case tagTombstone:
		e.tombstones.add(p, f, e.opts.Clock.Time())
	case tagWill:
		e.loadWill(p, f)
	case tagCounter:
		e.relay.counter, e.relay.last = p, f.number()
	}
}

// Stop implements queue.Service.
func (e *Engine) Stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stop()
	e.sweeper.Stop()
}

// Serve implements queue.Service.
func (e *Engine) Serve(request any) any {
	if e.opts.VerifyLead != nil {
		e.opts.VerifyLead()
	}
	if m, ok := request.(*enginev1.ChangeRequest); ok {
		return e.serveChanges(m)
	}
	ops, _ := request.([]op)
	return e.serve(ops)
}

func (e *Engine) serve(ops []op) []result {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.closeIntake()
	e.resume() // ahead of new messages
	results, budget := make([]result, len(ops)), answerLen
	for i := range ops {
		switch o, r := &ops[i], &results[i]; o.Kind {
		case opStats:
			r.Stats = e.describe()
		case opMatch:
			r.Page, r.Refusal = e.match(o.Topic, o.From, &budget)
		case opRetain:
			if r.Refusal = e.retainUnlessLate(o); r.Refusal == errAgain {
				return results // the later ops must not overtake it
			}
		case opClaim:
			r.State = e.claim(o.Write.Session, o.Write.Owner)
		case opWrite:
			r.Refusal = e.write(&o.Write)
		case opTake:
			r.Taken, r.Refusal = e.take(&o.Take)
		case opKeepWill:
			if r.Refusal = e.keepWill(o.By, &o.Will); r.Refusal == "" {
				r.Pending = e.succeed(o.By, o.Will.Resumes)
			}
		case opSucceed:
			r.Pending = e.succeed(o.By, o.Will.Resumes)
		case opDelayWill:
			e.delayWill(e.owned(o.By), o.Will.Delay)
		case opCheckWill:
			if e.owned(o.By) == nil {
				r.Refusal = ErrClaimed
			}
		case opRevokeWill:
			if !o.IfOwned || e.owned(o.By) != nil {
				e.dropWill(e.findWill(o.By))
			}
		default:
			r.Refusal = errUnknown
		}
	}
	return results
}

// Stats describes the store.
func (e *Engine) Stats() Stats {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.describe()
}

func (e *Engine) describe() Stats {
	s := e.stats
	s.Accepted, s.Relayed = e.relay.last, e.relay.last
	for id, l := range e.relay.lines {
		s.Relayed = min(s.Relayed, l.batchParts[0].first-1)
		if at := block.ArrivedOf(l.batchParts[0].records[0]); s.WaitingSince == 0 || at < s.WaitingSince {
			s.WaitingSince, s.WaitingFor = at, id
		}
	}
	return s
}

func (e *Engine) claim(id, owner uint64) (state []byte) {
	s := e.sessions[id]
	if s == nil {
		s = new(session)
		e.sessions[id] = s
	}
	if s.owner != owner {
		s.owner, s.number = owner, 0
		e.save(id, s, nil)
	}
	return s.state
}

func (e *Engine) write(w *Write) Refusal {
	s := e.sessions[w.Session]
	switch {
	case s == nil || s.owner != w.Owner:
		return ErrClaimed
	case w.Number <= s.number: // repeated
		return ""
	case !e.hasRoom(w.Messages):
		return ErrBusy
	}
	s.number, s.state = w.Number, w.State
	e.save(w.Session, s, w.Messages)
	return ""
}

// save writes a session and accepts messages, atomically.
func (e *Engine) save(id uint64, s *session, messages []Message) {
	if e.feed != nil {
		e.feed.sessions = true
	}
	op := e.values.put(&s.place, appendBytes(appendNumbers([]byte{tagSession}, id, s.owner, s.number), s.state))
	if len(messages) > 0 {
		op = e.accept(messages, op)
	}
	e.opts.Log.Submit(op)
}

// sweep removes expired messages and the state of deleted sessions.
func (e *Engine) sweep() {
	e.swept = time.Now()
	e.expire()
	for id, s := range e.sessions {
		if e.opts.Deleted(id) {
			e.values.remove(s.parts())
			delete(e.sessions, id)
		}
	}
}
