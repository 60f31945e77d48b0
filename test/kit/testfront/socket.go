package testfront

import (
	"net"
	"strings"
	"sync"
	"time"
)

// Sink is a socket that takes everything.
type Sink struct {
	net.Conn
}

func (s *Sink) Write(b []byte) (int, error) {
	return len(b), nil
}

func (s *Sink) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func (s *Sink) LocalAddr() net.Addr { return s.RemoteAddr() }

func (s *Sink) SetReadDeadline(time.Time) error { return nil }

func (s *Sink) SetWriteDeadline(time.Time) error { return nil }

func (s *Sink) Close() error { return nil }

// Recorder is a socket that keeps what is written to it.
type Recorder struct {
	Sink
	mu  sync.Mutex
	got []byte
	Err error // returned by Write, if set
}

func (r *Recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Err != nil {
		return 0, r.Err
	}
	r.got = append(r.got, b...)
	return len(b), nil
}

func (r *Recorder) Taken() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.got
}

// LogLines collects the log.
type LogLines struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *LogLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// String returns what was logged so far.
func (l *LogLines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
