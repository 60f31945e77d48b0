package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The kinds of stream that hold no messages.
const definitions, restored = "definitions", "restored"

// Options connect Bins to their node. All fields but HasRoom must be set.
type Options struct {
	records.Options // without Room
	// Clock returns the time by which the bins of deleted streams age.
	Clock func() *clock.Clock
	// Disk measures this node's disk.
	Disk func() Disk
	// DiskAlarm reports whether the node with an id has one.
	DiskAlarm func(node string) bool
	// CatchUp waits until State has all that is committed.
	CatchUp func(context.Context) error
	// OnRestored is told of restored messages, with the time at which their bin had stored them.
	OnRestored func(n Name, reason string, stored time.Time, messages uint64)
	// Allowances returns the bytes that the queues leave unused, for each vhost with a quota.
	Allowances func() map[string]int64
	// Leads reports whether this node leads the streams of records.
	Leads func() bool
	// HasRoom reports whether a vhost is within its share of the memory.
	HasRoom func(vhost string) bool
	// UnroutableBytes returns the memory for unroutable messages that are not stored yet.
	UnroutableBytes func() int64
	// Budget counts that memory. It may be nil.
	Budget *budget.Budget
}

// Bins is a node's access to all bins.
type Bins struct {
	opts              Options
	store             *records.Store
	turns             slots.Pool // the batches in memory, by vhost
	lines             lines
	unroutableBuffers unroutableBuffers

	collecting sync.Map    // each *collection that runs
	copying    sync.Map    // each *streamCollection that runs
	watching   atomic.Bool // watch runs
	wanted     atomic.Bool // Watch was called meanwhile, perhaps before the state had its bin

	kept, restored, missed atomic.Uint64
	keptUnroutable         atomic.Uint64

	mu   sync.Mutex
	gaps []Gap // the latest last; guarded by mu
	// excusedTotal is the sum of collection.excused. It is guarded by mu.
	excusedTotal int64
}

// maxBatches is how many queues of one vhost copy a batch at once.
const maxBatches = 8

// New returns Bins. It creates and starts nothing.
func New(store *records.Store, o Options) *Bins {
	return &Bins{opts: o, store: store, turns: slots.Pool{Size: slots.SizeFor(maxBatches)},
		unroutableBuffers: unroutableBuffers{tally: o.Budget.OpenTally(budget.Unroutable)}}
}

// Totals returns how many messages this node has stored, has restored, and has had to give up early.
func (b *Bins) Totals() (kept, restored, missed uint64) {
	return b.kept.Load(), b.restored.Load(), b.missed.Load()
}

// bin is a stream that belongs to a Name.
type bin struct {
	Name
	kind string // one of Reasons, definitions, restored, or a result of copyKind
	def  *meta.Queue
}

const prefix = meta.BinPrefix

// IsBin reports whether q is one of the streams of this package.
func IsBin(q *meta.Queue) bool { return q.HoldsRecords() && strings.HasPrefix(q.Name, prefix) }

func (n Name) stream(kind string) string {
	return meta.Bin{Kind: kind, VHost: n.VHost, Queue: n.Queue}.StreamName()
}

// binsIn returns the bins that match, oldest first.
func binsIn(s *meta.State, match func(Name) bool) (list []bin) {
	for q := range s.RecordStreams() {
		of, ok := q.Bin()
		if n := (Name{of.VHost, of.Queue}); ok && match(n) {
			list = append(list, bin{n, of.Kind, q})
		}
	}
	slices.SortFunc(list, func(x, y bin) int { return cmp.Compare(x.def.ID, y.def.ID) })
	return list
}

func (n Name) is(other Name) bool { return n == other }

func (v bin) unroutable() bool { return v.kind == Unroutable }

func (v bin) holdsMessages() bool { return v.kind != definitions && v.kind != restored }

// Shelves returns the deleted queues with the name that still have messages for the bins.
func (n Name) Shelves(s *meta.State) (list []*meta.Queue) {
	for q := range s.Shelves() {
		if of := NameOf(s, q); of.VHost.Name == n.VHost.Name && of.Queue == n.Queue {
			list = append(list, q)
		}
	}
	return list
}

// fallbackAge is for messages that an earlier engine kept under a policy that has been removed since.
// It is the longest that the policy can have asked for.
const fallbackAge = policy.MaxHistory

// ensure creates a bin or changes its age. An age of 0 is unknown.
func (b *Bins) ensure(ctx context.Context, n Name, kind string, age time.Duration) (*meta.Queue, error) {
	to := records.Stream{Name: n.stream(kind), MaxAge: cmp.Or(age, fallbackAge), MaxBytes: 1 << 62}
	q := b.opts.State().RecordStream(to.Name)
	if q == nil {
		r, err := b.opts.Propose(ctx, meta.DeclareRecords(to.Name, to.Arguments(), b.opts.NodeID))
		return r.Queue, err
	}
	if age != 0 && !bytes.Equal(q.Arguments, to.Arguments()) {
		_, err := b.opts.Propose(ctx, meta.SetQueueArguments{ID: q.ID, Arguments: to.Arguments()})
		return q, err
	}
	return q, nil
}

// note appends one record to a stream that holds no messages.
func (b *Bins) note(ctx context.Context, n Name, kind string, age time.Duration, data []byte) error {
	q, err := b.ensure(ctx, n, kind, age)
	if err != nil {
		return err
	}
	return b.store.Publish(ctx, q, records.Publication(data))
}

// drop deletes a bin or a shelf.
func (b *Bins) drop(ctx context.Context, q *meta.Queue) error {
	if _, err := b.opts.Propose(ctx, meta.DeleteQueue{Name: q.Name, ID: q.ID}); !errors.Is(err, meta.ErrNoQueue) {
		return err
	}
	return nil
}

// Age returns how long the bins of a name keep a message at most.
func (n Name) Age(s *meta.State) (age time.Duration) {
	for _, v := range binsIn(s, n.is) {
		if v.holdsMessages() {
			age = max(age, v.age())
		}
	}
	return age
}

// Known reports whether the name has a bin of any kind, or a shelf.
func (n Name) Known(s *meta.State) bool { return len(binsIn(s, n.is))+len(n.Shelves(s)) > 0 }

// HasDeletion reports whether the name has a deleted object to bring back, or messages of one.
func (n Name) HasDeletion(s *meta.State) bool {
	return s.RecordStream(n.stream(Deleted)) != nil || s.RecordStream(n.stream(definitions)) != nil || len(n.Shelves(s)) > 0
}

// Names returns the names that have a bin for messages, or a shelf.
func Names(s *meta.State) (list []Name) {
	seen := map[Name]bool{}
	add := func(n Name) {
		if !seen[n] && s.HasVHost(n.VHost) {
			seen[n] = true
			list = append(list, n)
		}
	}
	for _, v := range binsIn(s, anyName) {
		if v.holdsMessages() {
			add(v.Name)
		}
	}
	for q := range s.Shelves() {
		add(NameOf(s, q))
	}
	return list
}

// Erase deletes the bins of a name.
func (b *Bins) Erase(ctx context.Context, n Name) (err error) {
	for _, v := range binsIn(b.opts.State(), n.is) {
		err = cmp.Or(err, b.drop(ctx, v.def))
	}
	return err
}

// locate returns the extent of a bin, and in Offset its first message from a time on.
func (b *Bins) locate(ctx context.Context, v bin, t time.Time) (stream.Response, error) {
	return b.store.Call(ctx, v.def, stream.Request{Op: stream.OpResolve, From: queue.Position{Kind: queue.AtTime, Time: t.UnixMilli()}})
}

// Gap counts the messages of a name that were given up before their age, for one cause.
type Gap struct {
	Name
	Cause    string
	Messages uint64
	Last     time.Time
}

// A node remembers maxGaps gaps for gapAge.
const maxGaps, gapAge = 1000, 24 * time.Hour

// miss records a gap, and logs it unless it continues one.
func (b *Bins) miss(n Name, messages int, cause string) {
	if messages == 0 {
		return
	}
	b.missed.Add(uint64(messages))
	b.mu.Lock()
	defer b.mu.Unlock()
	g, level := Gap{Name: n, Cause: cause}, slog.LevelWarn
	if i := slices.IndexFunc(b.gaps, func(g Gap) bool { return g.Name == n && g.Cause == cause }); i >= 0 {
		g = b.gaps[i]
		b.gaps = slices.Delete(b.gaps, i, i+1)
	}
	if time.Since(g.Last) < time.Minute {
		level = slog.LevelDebug
	}
	g.Messages, g.Last = g.Messages+uint64(messages), time.Now()
	b.gaps = append(b.gaps[max(len(b.gaps)+1-maxGaps, 0):], g)
	b.opts.Logger.Log(context.Background(), level, "messages that left a queue cannot be brought back",
		"vhost", n.VHost.Name, n.Kind(), n.Object(), "messages", messages, "cause", cause)
}

// Gaps returns what this node has given up lately.
func (b *Bins) Gaps() []Gap {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gaps = slices.DeleteFunc(b.gaps, func(g Gap) bool { return time.Since(g.Last) > gapAge || !b.opts.State().HasVHost(g.VHost) })
	return slices.Clone(b.gaps)
}

// stepTime bounds each step that waits for other nodes.
const stepTime = 30 * time.Second

// persist repeats step until it succeeds or ctx ends, and returns its last error.
func persist(ctx context.Context, step func(context.Context) error) error {
	for backoff := (tasks.Backoff{Last: time.Second}); ; {
		limited, cancel := context.WithTimeout(ctx, stepTime)
		err := step(limited)
		if cancel(); err == nil || !backoff.Wait(ctx) {
			return err
		}
	}
}
