package stream

import (
	"cmp"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Options configure a Stream for its lifetime.
type Options struct {
	ID    uint64
	Name  string // for logs, and the routing key of messages from the stream protocol
	Epoch uint64 // see queue.Options
	// Log keeps the messages. It may fail an op during Submit, but not complete one.
	Log      block.StreamLog
	Lead     queue.Lead // may be nil
	Cache    *Cache     // shared by the streams of a node; nil for one of its own
	Settings Settings
	Clock    *clock.Clock // nil means the system clock
	Logger   *slog.Logger

	OnCondemned func()      // see queue.Options
	InOutage    func() bool // likewise
	// OnDeleted, if set, is told how many messages go with the stream. It must not block.
	OnDeleted func(messages uint64)
	// OnShelved is needed for Shelve. It must not block. OpList must be its first request, because
	// that waits for the writes in flight.
	OnShelved func(Caller)
	// Charge, if set, is told how the bytes of stored offsets and named publishers change. It must
	// not block.
	Charge func(bytes int)
	// HasRoom, if set, reports whether clients may add such names. It must not block.
	HasRoom func() bool
	// JoinsData, if set, reports whether readers get convert.JoinData. It must not block.
	JoinsData func() bool
	// OwedGaps, if set, returns the lengths of gaps that must precede the next message. The first
	// publication after each Configure asks it. It must not block.
	OwedGaps func() []uint32
}

// Stream is the engine of a stream that this node leads.
type Stream struct {
	opts    Options
	done    chan struct{}  // closed when ended is set
	loads   chan struct{}  // holds a token for each read from the log
	working sync.WaitGroup // readers, requests and retention; grows under mu, until ended is set
	cached  []*extent      // ascending by next; guarded by Cache.mu
	meter   meter
	// first and maxAge repeat bounds.First and settings.MaxAge, which readers check for each piece.
	first  atomic.Uint64
	maxAge atomic.Int64
	paused atomic.Bool // likewise settings.Paused

	shelf atomic.Pointer[Stream] // see Shelve

	mu       sync.Mutex // guards the rest, and orders the calls of Log.Submit
	ended    error      // queue.ErrGone or queue.ErrUnavailable; nil while the engine runs
	silent   bool       // consumers are not told of the end
	begun    bool
	settings Settings
	parked   []*queue.Publication // see Settings.Frozen
	bounds   block.StreamBounds   // as of the last commit
	// readable is the end of the last block that had its chance to enter the cache. bounds.Next may
	// be ahead while the log reports a group of commits.
	readable uint64
	grown    tasks.Broadcast // closed when readable grows; nil while no reader waits

	next    uint64 // offset of the next message to be submitted
	time    int64  // of the last block submitted
	open    *write // the last block submitted, until it is committed
	senders queue.Senders
	gaps    Gaps // trimmed and uncommitted ones included; Stats share it
	mayOwe  bool // see Options.OwedGaps

	publishers, offsets names
	charged             int                 // bytes; see Options.Charge
	unsaved             map[*named]struct{} // offsets that wait for saveTimer
	saveTimer           *time.Timer

	readers   map[*queue.Consumer]*reader
	consumers int  // the readers that receive messages
	missing   bool // a consumer was lost with its link, or may not have found this engine
	groups    map[string]*group
	condemned bool // a deletion if unused is final, so no consumer may attach
	damage    damage
	retention retention

	uncheckedCalls int // see checkedPerCall
}

var (
	_ queue.Handle = (*Stream)(nil)
	_ Caller       = (*Stream)(nil)
)

// New makes an engine from what the log has committed. It serves publishers and readers at once.
func New(o Options) *Stream {
	if o.Cache == nil {
		o.Cache = NewCache(nil)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Stream{opts: o, done: make(chan struct{}), loads: make(chan struct{}, maxLoads),
		readers: make(map[*queue.Consumer]*reader), groups: make(map[string]*group), unsaved: make(map[*named]struct{})}
	var states []block.State
	if r := o.Log.Recovered(o.ID); r != nil {
		states = r.States
	}
	s.publishers, s.offsets = recoverNames(block.SequenceState, states), recoverNames(block.OffsetState, states)
	s.gaps = recoverGaps(states)
	if err := s.senders.Recover(states, 1); err != nil {
		s.logError("the log has a damaged state", err)
	}
	s.chargeNames()
	s.refresh()
	s.next, s.readable, s.time = s.bounds.Next, s.bounds.Next, s.bounds.LastTime
	s.Configure(o.Settings)
	return s
}

// refresh follows a commit. mu is held.
func (s *Stream) refresh() {
	s.bounds = s.opts.Log.StreamBounds(s.opts.ID)
	s.first.Store(s.bounds.First)
	s.planRetention()
}

// Begin reports that the previous leader's consumers have had time to return. Groups choose their
// active members, and retention runs, only from then on.
func (s *Stream) Begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun = true
	s.missing = s.missing || s.inOutage()
	for _, g := range s.groups {
		s.elect(g)
	}
	s.planRetention()
}

// ID implements queue.Handle.
func (s *Stream) ID() uint64 { return s.opts.ID }

// Epoch returns Options.Epoch.
func (s *Stream) Epoch() uint64 { return s.opts.Epoch }

// EngineID is 0, because the log holds the senders' numbers. See queue.Queue.EngineID.
func (s *Stream) EngineID() uint64 { return 0 }

// Claim returns held as void, because a stream has no unsettled deliveries.
func (s *Stream) Claim(held []queue.Range) (void, taken []queue.Range, err error) {
	_, err = s.Status()
	return held, nil, err
}

// Settle implements queue.Handle. It changes nothing.
func (s *Stream) Settle(v *queue.Settlement) {
	if v.Done != nil {
		go v.Done()
	}
}

// Get implements queue.Handle. It fails with ErrUnsupported.
func (s *Stream) Get(bool) (queue.Piece, int, bool, error) {
	return queue.Piece{}, 0, false, ErrUnsupported
}

// Purge implements queue.Handle. It fails with ErrUnsupported; see OpTrim.
func (s *Stream) Purge() (int, error) { return 0, ErrUnsupported }

// Touch implements queue.Handle. Streams do not expire.
func (s *Stream) Touch() {}

// Status implements queue.Handle. As for a quorum queue, it counts messages before their commit.
func (s *Stream) Status() (queue.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return queue.Status{Ready: int(s.gaps.Count(s.bounds.First, s.next)), Consumers: s.consumers}, s.ended
}

// PrepareDelete implements queue.Handle. Like RabbitMQ it ignores ifEmpty and reports no messages,
// so only consumers are kept out.
func (s *Stream) PrepareDelete(ifUnused, _ bool) (int, error) {
	var sealed <-chan error
	err := s.locked(func() error {
		if ifUnused && s.inUse() {
			return queue.ErrInUse
		}
		if ifUnused {
			s.condemned, sealed = true, queue.SealForDeletion(s.opts.Log, s.opts.ID, s.opts.OnCondemned)
		}
		return nil
	})
	if sealed != nil {
		err = <-sealed
	}
	return 0, err
}

// inUse reports whether the stream has a consumer, or may have one on an awaited node. mu is held.
func (s *Stream) inUse() bool {
	return s.consumers > 0 || ((s.missing || !s.begun) && s.inOutage())
}

func (s *Stream) inOutage() bool { return s.opts.InOutage != nil && s.opts.InOutage() }

// Resume implements queue.Handle.
func (s *Stream) Resume() {}

// Drop implements queue.Handle.
func (s *Stream) Drop() {
	status, _ := s.Status() // end tells whether the engine runs
	ran := s.end(queue.ErrGone, false)
	if ran {
		s.reportDeleted(uint64(status.Ready))
	}
	if ran || s.endShelf() {
		s.opts.Log.DropQueue(s.opts.ID)
	}
}

// StepDown ends the engine at the end of its epoch, and waits for reads in progress. Consumers
// receive Cancelled, and later calls fail with queue.ErrUnavailable.
func (s *Stream) StepDown() {
	s.end(queue.ErrUnavailable, false)
	s.endShelf()
	s.working.Wait()
}

// Retire is StepDown for an engine whose log still works.
func (s *Stream) Retire() {
	s.FlushGone()
	s.StepDown()
}

// Stop is Retire without notifying the consumers.
func (s *Stream) Stop() {
	s.FlushGone()
	s.end(queue.ErrUnavailable, true)
	s.endShelf()
	s.working.Wait()
}

// end returns false if the engine had ended before. The log answers the writes in flight.
func (s *Stream) end(why error, silent bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return false
	}
	s.endLocked(why, silent)
	return true
}

// endLocked ends an engine that runs. mu is held.
func (s *Stream) endLocked(why error, silent bool) {
	s.ended, s.silent = why, silent
	close(s.done)
	s.chargeNames()
	s.unpark()
	for _, r := range s.readers {
		r.stop()
	}
	stopTimer(&s.saveTimer)
	stopTimer(&s.retention.timer)
}

func stopTimer(t **time.Timer) {
	if *t != nil {
		(*t).Stop()
		*t = nil
	}
}

// locked calls fn with mu held, unless the engine has ended.
func (s *Stream) locked(fn func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return s.ended
	}
	err := fn()
	if invariant.Checking {
		s.checkInvariants()
	}
	return err
}

// enter adds the caller to working, unless the engine has ended.
func (s *Stream) enter() error {
	return s.locked(func() error { s.working.Add(1); return nil })
}

func (s *Stream) logError(msg string, err error) {
	s.opts.Logger.Error(msg, "queue", s.opts.Name, "queue_id", s.opts.ID, "error", err)
}
