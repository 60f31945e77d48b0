package queue

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/internal/planted"
)

// Feed reports the changes of a queue to its copy on a standby cluster. It keeps no message in the
// queue, and stores nothing. One goroutine at a time may use it, in rounds:
//
//  1. Pins.Open, then Read if the feed is Dirty. It collects what is present and new, and what has left.
//  2. Until Pins.Close, every arrival is collected, even if it leaves again.
//  3. Finish returns the result, which so includes all that was present at any moment of step 2.
//
// After an error the feed is useless. Errors: ErrUnavailable, and those of the log.
type Feed struct {
	// Admit, if set, may refuse Read a block of so many bytes. It must not block.
	Admit func(bytes int) bool
	// Damage has all that the engine had dropped as unreadable before OpenFeed, or is nil.
	Damage *Damage

	q    *Queue
	pins *Pins
	// dirty is set by a change before that looks at pins. The caller opens pins before it looks at
	// dirty. So an arrival is pinned, or read.
	dirty atomic.Bool

	// The runner owns the remaining fields.
	update  Update
	next    []uint64          // by subqueue: the first offset that was not collected
	skip    []Range           // see OpenRest
	changed map[uint64]uint64 // base and end of the collected blocks whose state has changed since
	unread  bool              // there are messages from next on
	key     uint64            // number of the next deduplication key
	keyTime int64             // the copy has older keys
}

// Update is what a Feed has collected in a round. Its effect is durable at the source.
type Update struct {
	// Whole marks the first update, whose States and Gone cover all that the copy has.
	Whole  bool
	Blocks []SavedBlock // without gone messages
	States []SavedRun   // of the messages that have a past; later entries count
	Notes  map[uint64][]byte
	Places map[uint64][2]uint64 // the backPlace of those among States that were requeued to the back
	Gone   []Range
	End    uint64 // no engine of the source gives a lower serial number again
	// Keys are for Restorer.AddKeys. The queue remembers at most Window keys.
	Keys   []byte
	Window int
	Behind bool // it lacks some of the present messages
	Busy   bool // the source is not Halted, or has deliveries or dead letters in flight
}

// Empty reports whether u changes nothing.
func (u *Update) Empty() bool {
	return !u.Whole && len(u.Blocks)+len(u.States)+len(u.Notes)+len(u.Gone)+len(u.Keys) == 0
}

// Pins bounds the memory of the arrivals that the feeds of a node collect.
type Pins struct {
	open atomic.Bool
	left atomic.Int64
}

// Open begins to collect up to so many bytes.
func (p *Pins) Open(bytes int) {
	p.left.Store(int64(bytes))
	p.open.Store(!planted.On(planted.NoPins))
}

// Close ends that.
func (p *Pins) Close() { p.open.Store(false) }

const (
	// savedCost is the memory of a SavedBlock in bytes.
	savedCost = 64
	// keySlack is by how many milliseconds deduplication keys may be out of order.
	keySlack = 60_000
)

// ErrDiverged means that a copy cannot follow its source by appending and removing.
var ErrDiverged = errors.New("the copy does not match its source")

// StandbySource is the side of a queue that a copy in another cluster follows. Its exported methods
// are safe for concurrent use.
type StandbySource struct {
	q    *Queue
	feed *Feed // nil unless a standby follows; the runner owns it
	// damaged has the messages that this engine has given up as unreadable. The runner owns it.
	damaged []Range
}

// StandbySource returns the side of the queue that reports its changes.
func (q *Queue) StandbySource() *StandbySource { return &q.source }

// OpenFeed replaces the queue's feed by one for a copy that has h. older says that this engine may have
// started from an earlier state of its log. Errors include ErrDiverged.
func (s *StandbySource) OpenFeed(h *CopyInventory, pins *Pins, older bool) (*Feed, error) {
	q := s.q
	if err := s.compare(h); err != nil {
		return nil, err
	}
	return s.open(pins, func(f *Feed) error {
		var present []Range
		for _, end := range h.Ends {
			r := Range{end &^ serialMask, end - 1}
			if !q.backlog.spans(r) || end > q.backlog.of(end).next {
				return ErrDiverged
			}
			if s.mayHaveLost(h, end, older) {
				return ErrDiverged
			}
			f.next[end>>subqueueShift], present = end, append(present, f.describe(r)...)
		}
		if lost := intersect(h.Present, s.damaged); len(lost) > 0 {
			return &Damage{lost}
		}
		if len(subtract(present, h.Present)) > 0 {
			return s.explainHoles(h)
		}
		if len(s.damaged) > 0 {
			f.Damage = &Damage{slices.Clone(s.damaged)}
		}
		f.update.Gone, f.keyTime = subtract(h.Present, present), h.KeyTime-keySlack
		return nil
	})
}

// OpenRest is OpenFeed for a reader that only wants the blocks that h lacks.
func (s *StandbySource) OpenRest(h *CopyInventory, pins *Pins) (*Feed, error) {
	if err := s.compare(h); errors.Is(err, ErrDiverged) {
		h = new(CopyInventory)
	} else if err != nil {
		return nil, err
	}
	return s.open(pins, func(f *Feed) error { f.skip = h.Present; return nil })
}

func (s *StandbySource) open(pins *Pins, prepare func(*Feed) error) (*Feed, error) {
	f, err := &Feed{q: s.q, pins: pins, unread: true, update: Update{Whole: true}}, ErrUnavailable
	f.dirty.Store(true)
	s.q.callIfAlive(func() {
		for _, l := range s.q.backlog.subqueues {
			f.next = append(f.next, l.all().First)
		}
		if err = prepare(f); err == nil {
			s.feed.stir()
			s.feed = f
		}
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Close detaches f. It does not block.
func (f *Feed) Close() {
	f.q.post(&item{fn: func() {
		if f.q.source.feed == f {
			f.q.source.feed = nil
		}
	}})
}

// Feeding reports whether the queue has a Feed.
func (s *StandbySource) Feeding() (has bool) {
	s.q.callIfAlive(func() { has = s.feed != nil })
	return has
}

// Dirty reports whether the queue may have changed since the last Read. It does not block.
func (f *Feed) Dirty() bool { return f.dirty.Load() || f.q.forwarder != nil }

// stir sets dirty. f may be nil.
func (f *Feed) stir() {
	if f != nil && !f.dirty.Load() {
		f.dirty.Store(true)
	}
}

// touch notes that the state of a record of b changes.
func (f *Feed) touch(b *memBlock) {
	if next := f.next[b.base>>subqueueShift]; b.base < next {
		f.stir()
		if f.changed == nil {
			f.changed = map[uint64]uint64{}
		}
		f.changed[b.base] = min(b.end(), next)
	}
}

// arrived notes the last records of b, which begin at index first and at byte pos.
func (f *Feed) arrived(b *memBlock, first uint32, pos int) {
	f.stir()
	open := f.pins.open.Load()
	if !open || f.unread || f.pins.left.Add(-int64(b.size-pos+savedCost)) < 0 {
		f.unread, f.update.Behind = true, f.update.Behind || open
		return
	}
	f.next[b.base>>subqueueShift] = b.end()
	f.update.Blocks = append(f.update.Blocks, SavedBlock{b.base + uint64(first), b.count - first, b.buf[pos:], b.keepTail()})
}

// describe adds the states of r to the update, and returns the present messages of r.
func (f *Feed) describe(r Range) (present []Range) {
	u, now := &f.update, f.q.opts.Now()
	f.q.backlog.of(r.First).eachBlock(r, func(b *memBlock, lo, hi uint32) {
		b.eachPresent(lo, hi, now, func(s SavedRun) {
			if present = appendRange(present, Range{s.First, s.Last}); s.past() != (SavedRun{}) {
				u.States = appendSaved(u.States, s)
			}
		})
		if u.Notes == nil && len(b.annotations)+len(b.places) > 0 {
			u.Notes, u.Places = map[uint64][]byte{}, map[uint64][2]uint64{}
		}
		b.listAnnotations(u.Notes)
		for i := lo; i <= hi && len(b.places) > 0; i++ {
			if p, ok := b.places[i]; ok {
				u.Places[b.base+uint64(i)] = [2]uint64{p.turn, p.behind}
			}
		}
	})
	return present
}

func (f *Feed) usable() bool {
	return f.q.source.feed == f && !f.q.life.ended() && !f.q.life.is(stateMoving)
}

// Read collects about limit bytes at most, and returns their number. If behind is set, a later call
// collects more.
func (f *Feed) Read(limit int) (n int, behind bool, _ error) {
	var loaded *blockView
	for {
		var missing *blockView
		err := blockReader{f.q, "the standby"}.read(func() ([]*blockView, error) {
			if !f.usable() {
				return nil, ErrUnavailable
			}
			f.gatherChanges()
			missing, f.unread = f.gather(loaded, &n, limit)
			loaded = nil
			behind = f.unread || f.gatherKeys(&n, limit)
			f.update.Behind = behind
			f.dirty.Store(behind)
			if missing == nil {
				return nil, nil
			}
			return []*blockView{missing}, nil
		})
		if err != nil {
			return n, true, err
		}
		if missing == nil {
			return n, behind, nil
		}
		loaded = missing
		n += loaded.job.size
	}
}

// gatherChanges collects what has happened to the blocks that were collected before.
func (f *Feed) gatherChanges() {
	for base, end := range f.changed {
		r := Range{base, end - 1}
		f.update.Gone = append(f.update.Gone, subtract([]Range{r}, f.describe(r))...)
	}
	f.changed = nil
}

// gather collects blocks until *n reaches limit, or one must be loaded. loaded may be nil.
func (f *Feed) gather(loaded *blockView, n *int, limit int) (missing *blockView, unread bool) {
	for i, l := range f.q.backlog.subqueues {
		for at := l.idx.find(f.next[i]); at < l.idx.len(); at++ {
			b := l.idx.at(at)
			wanted := subtract([]Range{{max(f.next[i], b.base), b.end() - 1}}, f.skip)
			switch {
			case b.dead || len(wanted) == 0 || (b.live() == 0 && b.letters().countRange(0, b.count-1) == 0):
			case loaded != nil && loaded.base == b.base && loaded.count == b.count:
				f.collect(b.base, loaded.buf, nil, loaded.sound(wanted))
			case *n >= limit, f.Admit != nil && !f.Admit(b.size):
				return nil, true
			case !b.resident():
				return b.view(), true
			default: // buf is append-only, so it can be shared
				*n += f.collect(b.base, b.buf, b.keepTail(), wanted)
			}
			f.next[i] = b.end()
		}
	}
	return nil, false
}

// collect takes the present ones of the wanted records, and returns their bytes.
func (f *Feed) collect(base uint64, records, tail []byte, wanted []Range) (n int) {
	for _, w := range wanted {
		for _, r := range f.describe(w) {
			from := skipRecords(records, r.First-base)
			records, base = skipRecords(from, r.Last-r.First+1), r.Last+1
			f.update.Blocks = append(f.update.Blocks, SavedBlock{r.First, uint32(base - r.First), from[:len(from)-len(records)], tail})
			n += len(from) - len(records) + len(tail) + savedCost
		}
	}
	return n
}

// gatherKeys collects the new deduplication keys, and reports whether limit has left some out.
func (f *Feed) gatherKeys(n *int, limit int) (more bool) {
	f.key, f.update.Window = f.q.eachKey(f.key, func(e dedup.Entry) bool {
		if e.Time >= f.keyTime {
			if more = *n >= limit; !more {
				f.update.Keys, *n = dedup.AppendEntry(f.update.Keys, e), *n+dedup.EntryLen
			}
		}
		return !more
	})
	return more
}

// Finish passes the update to done, once the log has all that it tells. So a crash brings back no
// message that the copy has removed or passed over. The runner calls done.
//
// An urgent update does not fail because the disk of a classic queue is full, which is a reason for a
// switchover. If the source then crashes, the copy may diverge.
func (f *Feed) Finish(urgent bool, done func(*Update, error)) {
	q := f.q
	q.post(&item{fn: func() {
		u := f.update
		f.update = Update{}
		u.End, u.Busy = q.backlog.end(), !q.life.rests() || q.inFlight()
		switch {
		case !f.usable():
			done(nil, ErrUnavailable)
		case u.Empty():
			done(&u, nil)
		default:
			u.Gone = Union(u.Gone)
			q.mark.reserve(u.End)
			if len(u.Blocks) > 0 && !q.opts.Replicated && q.mark.ordered == implicitMark {
				q.mark.order(implicitMark + 1) // see deliveredMark.missing
			}
			q.commitWithMark(func(err error) {
				if urgent && !q.opts.Replicated && !q.life.ended() {
					err = nil
				}
				done(&u, err)
			})
		}
	}})
}

// commitWithMark is logWriter.commit, but also fails if the mark was refused. The runner calls done.
func (q *Queue) commitWithMark(done func(error)) {
	q.log.commit(func(err error) {
		q.post(&item{fn: func() {
			if err == nil && q.life.ended() { // it has withdrawn its writes
				err = ErrUnavailable
			} else if err == nil && q.mark.refused {
				err = errDiskRefuses
			}
			done(err)
		}})
	})
}

var errDiskRefuses = errors.New("its disk refuses writes")
