package pubsub

import (
	"bufio"
	"context"
	"math"
	"net"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// silenceCheck is how often a link asks the failure detector.
	silenceCheck = 250 * time.Millisecond
	// heartbeat is how often an idle link sends a frame, so that it notices a lost connection.
	heartbeat = time.Second
	// frameBytes is the size from which no more blocks are added to a frame.
	frameBytes = 128 << 10
)

// link is one connection between a feed and an outlet. Its creator receives, and closes it.
type link struct {
	conn    net.Conn
	in      *bufio.Reader
	out     []byte
	due     signal // there is something to send
	life    context.Context
	cut     context.CancelFunc
	running sync.WaitGroup
}

// signal has capacity 1.
type signal chan struct{}

func (s signal) raise() { tasks.Signal(s) }

// newLink returns a link that is cut when ctx ends or the node falls silent.
func (h *Hub) newLink(ctx context.Context, node string, c net.Conn) *link {
	l := &link{conn: c, in: bufio.NewReaderSize(c, 2*frameBytes), due: make(signal, 1)}
	l.life, l.cut = context.WithCancel(ctx)
	l.running.Go(func() {
		defer c.Close()
		defer l.cut()
		for born, check := time.Now(), time.Tick(silenceCheck); ; {
			select {
			case <-l.life.Done():
				return
			case <-check:
				// The detector may not have heard yet of a node that has just answered the dial.
				if time.Since(born) > 2*heartbeat && h.opts.Silent(node) {
					return
				}
			}
		}
	})
	return l
}

func (l *link) close() {
	l.cut()
	l.running.Wait()
}

func (l *link) send(m proto.Message) error {
	b, err := proto.MarshalOptions{}.MarshalAppend(protowire.AppendVarint(l.out[:0], uint64(proto.Size(m))), m)
	if err != nil {
		return err
	}
	if cap(b) <= 2*frameBytes {
		l.out = b
	}
	_, err = l.conn.Write(b)
	return err
}

func (l *link) receive(m proto.Message) error {
	return protodelim.UnmarshalOptions{MaxSize: math.MaxInt32}.UnmarshalFrom(l.in, m)
}

// startWriter sends what next returns: at once, and then whenever due is raised. Whatever gathers
// during one write shares the next frame.
func (l *link) startWriter(next func() proto.Message) {
	l.running.Go(func() {
		defer l.cut()
		for beat := time.Tick(heartbeat); l.send(next()) == nil; {
			select {
			case <-l.due:
			case <-beat:
			case <-l.life.Done():
				return
			}
		}
	})
}
