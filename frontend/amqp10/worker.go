package amqp10

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

// errMustWait asks the reader to leave a frame to a worker. The frame has had no effect.
var errMustWait = errors.New("frame may block")

// worker passes a session between the reader and a goroutine that may block. Only the reader sets
// busy, so a false that it loads stays false. The goroutine clears it under mu when nothing is left.
type worker struct {
	busy atomic.Bool
	// The reader makes these for each goroutine: one is closed at its end, the other signalled when
	// it has emptied the inbox.
	done, taken chan struct{}

	mu    sync.Mutex
	inbox []byte   // whole frames
	tasks []func() // they precede the frames
	// clock stands while frames wait behind a task or another frame, because settlements may be among them.
	clock frontend.AckClock
}

func (s *session) add(frame []byte, task func()) {
	s.conn.CountBacklog(len(frame))
	if len(s.inbox) == 0 && len(frame) > 0 {
		s.clock.Stop() // until work begins the last frame of this inbox
	}
	if s.inbox = append(s.inbox, frame...); task != nil {
		s.tasks = append(s.tasks, task)
	}
}

// wait returns when the reader, which calls it, owns the session.
func (w *worker) wait() {
	if w.busy.Load() {
		<-w.done
	}
}

// start gives the session to a goroutine, with a frame or a task. The reader owns the session.
func (s *session) start(frame []byte, task func()) {
	s.add(frame, task)
	s.done, s.taken = make(chan struct{}), make(chan struct{}, 1)
	s.busy.Store(true)
	if s.conn.serial {
		s.conn.pause(s.work)
		return
	}
	go s.conn.Guard(s.work)
}

// keep passes a frame or a task to the goroutine. It returns false if the reader, which calls it,
// owns the session.
func (s *session) keep(frame []byte, task func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for frame != nil && s.busy.Load() && !s.conn.MayBacklog(len(s.inbox), len(frame)) && !s.conn.Interrupted() {
		s.mu.Unlock()
		s.conn.pause(func() {
			select {
			case <-s.taken:
			case <-s.done:
			case <-s.conn.Ending():
			}
		})
		s.mu.Lock()
	}
	if !s.busy.Load() {
		return false
	}
	s.add(frame, task)
	return true
}

// run has a task done that may block. The reader calls it.
func (s *session) run(task func()) {
	if !s.keep(nil, task) {
		s.start(nil, task)
	}
}

// later is run for any goroutine, with any lock held.
func (s *session) later(task func()) { s.conn.RunOnReader(func() { s.run(task) }, true) }

func (s *session) work() {
	defer close(s.done)
	for {
		s.flush(false)
		s.mu.Lock()
		frames, batch := s.inbox, s.tasks
		if s.inbox, s.tasks = nil, nil; frames == nil && batch == nil {
			s.busy.Store(false)
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		tasks.Signal(s.taken)
		for _, task := range batch {
			if !s.ended {
				task()
			}
		}
		size := len(frames)
		for f := new(wire10.Frame); len(frames) > 0 && !s.conn.Interrupted(); {
			n, _ := wire10.ParseFrame(frames, math.MaxUint32, f) // the reader has checked it
			frames = frames[n:]
			if len(frames) == 0 {
				s.clock.Start()
			}
			if err := s.frame(f); err != nil && !errors.Is(err, frontend.ErrEnding) {
				s.end(err)
			}
		}
		s.conn.CountBacklog(-size)
	}
}

// mayWait reports whether the owner may block. If so, it first pushes what earlier frames have left.
func (s *session) mayWait() bool {
	if !s.busy.Load() {
		return false
	}
	s.flush(false)
	return true
}

// Waiting implements frontend.Owner.
func (s *session) Waiting() {
	if !s.busy.Load() {
		s.conn.pushAll()
	}
}

// Fail implements frontend.Owner.
func (s *session) Fail(err error) { s.later(func() { s.end(err) }) }
