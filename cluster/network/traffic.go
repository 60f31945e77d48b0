package network

import (
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Echoes would be most of what an idle cluster sends, and a choked link harms nobody until it has to
// carry a large packet. So nodes send frequent echoes only while one of them has traffic, which means
// that it writes more than heartbeats, or dials. That node begins at once, and tells all others with a
// small packet (echo.go). The time from a lost packet to the verdict is thus no longer than if echoes
// had never paused.

const (
	// More than burstBytes within burstTime on one connection are traffic. TCP may join small writes, so
	// two such amounts must fit into a packet that every link carries.
	burstBytes = 600
	burstTime  = 250 * time.Millisecond
	// trafficLasts ensures that an echo follows the last write or announcement. If that one stalls, its
	// sender dials, which is traffic again.
	trafficLasts = echoEvery + time.Second
)

// traffic knows whether any node of the cluster has traffic.
type traffic struct {
	mu         sync.Mutex
	own, heard time.Time // when this node last had some, and when another said so
	begun      tasks.Broadcast
}

// noteOwn records that this node has traffic.
func (t *traffic) noteOwn() { t.note(&t.own) }

// noteHeard records that another node has traffic.
func (t *traffic) noteHeard() { t.note(&t.heard) }

func (t *traffic) note(at *time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*at = time.Now()
	t.begun.Wake()
}

// isOwn reports whether this node has traffic. A node announces only that, or two would keep each
// other busy for ever.
func (t *traffic) isOwn() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.own) < trafficLasts
}

// idle returns nil while there is traffic, and otherwise a channel that is closed when some begins.
func (t *traffic) idle() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.own) < trafficLasts || time.Since(t.heard) < trafficLasts {
		return nil
	}
	return t.begun.Next()
}

// burst counts the recent writes of one connection.
type burst struct {
	mu    sync.Mutex
	began time.Time
	bytes int
}

// add counts a write, and reports whether it takes the burst beyond burstBytes.
func (b *burst) add(bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.began) > burstTime {
		b.began, b.bytes = time.Now(), 0
	}
	if b.bytes > burstBytes {
		return false
	}
	b.bytes += bytes
	return b.bytes > burstBytes
}

// NoteWrite counts bytes towards the node's traffic. A user of SyscallConn calls it for each write.
func (c *conn) NoteWrite(bytes int) {
	if c.burst.add(bytes) {
		c.network.traffic.noteOwn()
	}
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.NoteWrite(len(b))
	return c.Conn.Write(b)
}
