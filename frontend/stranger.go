package frontend

import (
	"os"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
)

// memoryPerHandshake is the part of the memory limit, in bytes, for which a node allows one
// handshake. Each takes a tenth of that without reserving it, or a quarter with TLS.
const memoryPerHandshake = 160 << 10

// stranger meters a connection until it is open. It implements transport.Meter and budget.Client.
type stranger struct {
	c        *Conn
	account  *budget.Account
	reserved int
	waited   atomic.Int64 // nanoseconds in completed reads
	reading  atomic.Int64 // the connection's age when its current read began; 0 between reads
}

func (c *Conn) newStranger() *stranger {
	s := &stranger{c: c}
	s.account = c.opts.Budget.OpenStranger(s)
	c.SetMeter(s)
	return s
}

func (s *stranger) BeforeRead(memory int) error {
	c, age := s.c, time.Since(s.c.born)
	s.reading.Store(max(int64(age), 1))
	more := int64(memory - s.reserved)
	if more <= 0 {
		return nil
	}
	if !s.account.TryReserve(budget.Handshakes, more) {
		defer time.AfterFunc(time.Until(c.handshakeDeadline()), func() { c.End(os.ErrDeadlineExceeded) }).Stop()
		if !s.account.Reserve(budget.Handshakes, more, c.interrupt) {
			return c.Cause()
		}
	}
	s.reserved = memory
	return nil
}

func (s *stranger) AfterRead(n int) {
	if began := s.reading.Swap(0); began != 0 {
		s.waited.Add(int64(time.Since(s.c.born)) - began)
	}
	s.account.Arrived(n)
}

func (s *stranger) Describe() string { return "a connection before its login" }

func (s *stranger) Owner() string { return "" }
func (s *stranger) Excused() bool { return s.reading.Load() == 0 }
func (s *stranger) Evict()        { s.c.abort() }

// dawdles reports whether the client has been silent for grace, or three times as long in all. The
// time that the node takes for the login does not count.
func (s *stranger) dawdles(now time.Time, grace time.Duration) bool {
	began, age := time.Duration(s.reading.Load()), now.Sub(s.c.born)
	return began != 0 && (age-began >= grace || time.Duration(s.waited.Load())+age-began >= 3*grace)
}

// awaitHandshakes waits for a while if there are too many handshakes, and ends those that dawdle or
// have failed. In a reconnect storm, further clients wait in the listen backlog instead of being
// refused. mu is held, except in the wait.
func (s *Server) awaitHandshakes() {
	grace := s.opts.HandshakeTimeout / 10
	for begin := time.Now(); s.handshakes >= s.opts.MaxHandshakes && !s.stopping && time.Since(begin) < 2*grace; {
		s.dropDawdlers(grace)
		again := time.AfterFunc(grace/20, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.shaken.Broadcast()
		})
		s.shaken.Wait()
		again.Stop()
	}
}

// dropDawdlers frees some places for handshakes, unless it has just looked for them. mu is held.
func (s *Server) dropDawdlers(grace time.Duration) {
	now, most := time.Now(), 1+s.opts.MaxHandshakes/4
	if now.Sub(s.swept) < grace/20 {
		return
	}
	s.swept = now
	for st := range s.strangers {
		if most > 0 && (st.c.refused.Load() || st.dawdles(now, grace)) {
			delete(s.strangers, st)
			st.Evict()
			most--
		}
	}
}

// handshakeDone notes that a handshake has ended, well or not.
func (s *Server) handshakeDone(st *stranger) {
	st.c.SetMeter(nil)
	st.account.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.strangers, st)
	s.handshakes--
	s.shaken.Broadcast()
}
