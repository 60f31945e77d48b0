package auth

import (
	"container/list"
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// A provider reports no changes, so the work of its users is reviewed in turns. pollBatch bounds
	// the load that idle connections put on the provider.
	pollEvery = 400 * time.Millisecond
	pollBatch = 80
	// reviewBurst is how many reviews are started before they get a chance to finish.
	reviewBurst = 256
)

// Watches makes running work check its rights again when they may have changed. The zero value is
// ready, and has no goroutine or timer while nothing is watched.
type Watches struct {
	mu      sync.Mutex
	stored  map[string]map[*Watch]struct{} // by the name of a stored user
	polled  list.List                      // of *Watch, the next in turn first
	polling bool                           // a call of poll is due
}

// Watch is the registration of one piece of work.
type Watch struct {
	all     *Watches
	user    string
	turn    *list.Element // in Watches.polled, or nil
	review  func()
	due     atomic.Int32 // calls of Review that are not served yet
	stopped atomic.Bool
}

// Add calls review whenever id may have lost a right other than by expiry, until Stop. Calls run on
// a goroutine of their own and do not overlap. To miss no change, check the rights after Add.
func (s *Watches) Add(id *Identity, review func()) *Watch {
	w := &Watch{all: s, user: id.Name, review: review}
	s.mu.Lock()
	defer s.mu.Unlock()
	if id.users != nil || id.Via == Internal {
		if s.stored == nil {
			s.stored = make(map[string]map[*Watch]struct{})
		}
		if s.stored[w.user] == nil {
			s.stored[w.user] = make(map[*Watch]struct{})
		}
		s.stored[w.user][w] = struct{}{}
	}
	if id.remote || id.first != nil && id.first.repeat != nil {
		if w.turn = s.polled.PushBack(w); !s.polling {
			s.polling = true
			time.AfterFunc(pollEvery, func() { s.poll(nil) })
		}
	}
	return w
}

// Stop ends the reviews. It does not wait for one that is running.
func (w *Watch) Stop() {
	w.stopped.Store(true)
	s := w.all
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.stored[w.user], w); len(s.stored[w.user]) == 0 {
		delete(s.stored, w.user)
	}
	if w.turn != nil {
		s.polled.Remove(w.turn)
	}
}

// Review ensures that a review begins after the call. It does not block.
func (w *Watch) Review() {
	if w.due.Add(1) > 1 {
		return
	}
	go func() {
		for n := w.due.Load(); n > 0 && !w.stopped.Load(); n = w.due.Add(-n) {
			w.review()
		}
	}()
}

func reviewAll(watches []*Watch) {
	for i, w := range watches {
		if w.Review(); (i+1)%reviewBurst == 0 {
			runtime.Gosched()
		}
	}
}

// poll reviews the next batch. A check only starts the renewal of an old answer, so poll also
// repeats the previous batch, which by now has the new answers.
func (s *Watches) poll(previous []*Watch) {
	var batch []*Watch
	s.mu.Lock()
	for range min(pollBatch, s.polled.Len()) {
		batch = append(batch, s.polled.Front().Value.(*Watch))
		s.polled.MoveToBack(s.polled.Front())
	}
	if s.polling = len(batch) > 0; s.polling {
		time.AfterFunc(pollEvery, func() { s.poll(batch) })
	}
	s.mu.Unlock()
	reviewAll(previous)
	reviewAll(batch)
}

// Follow must be called with every change of the metadata, once the new state is current. It does
// not block.
func (s *Watches) Follow(c meta.Change) {
	switch e := c.Entity().(type) {
	case *meta.User:
		s.reviewUser(e.Name)
	case *meta.Permission:
		s.reviewUser(e.User)
	case *meta.TopicPermission:
		s.reviewUser(e.User)
	}
}

// Reset replaces Follow for a state that arrives whole.
func (s *Watches) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, watches := range s.stored {
		go reviewAll(slices.Collect(maps.Keys(watches)))
	}
}

func (s *Watches) reviewUser(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if watches := s.stored[name]; len(watches) > 0 {
		go reviewAll(slices.Collect(maps.Keys(watches)))
	}
}

// While returns a context that ends as soon as id.Current fails, or check does for its result. That
// error is the context's cause. The first check precedes the return. The caller must call stop.
func (s *Watches) While(ctx context.Context, id *Identity, check func(now *Identity) error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	review := func() {
		now, err := id.Current()
		if err == nil {
			err = check(now)
		}
		if err != nil {
			cancel(err)
		}
	}
	w := s.Add(id, review)
	var expiry *time.Timer
	if !id.Expires.IsZero() {
		expiry = time.AfterFunc(time.Until(id.Expires), func() { cancel(ErrExpired) })
	}
	review()
	return ctx, func() {
		if w.Stop(); expiry != nil {
			expiry.Stop()
		}
		cancel(nil)
	}
}
