// Package machine is the environment of a node: its sockets, and the speed and size of its disk.
// A broker uses the zero [Machine], which is the operating system. A test can replace it, to run a
// whole cluster in one process.
//
// A node asks its Simulator when it opens a socket and once for each batch that it writes to a disk,
// never for a message.
package machine

import (
	"context"
	"net"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/dial"
	"github.com/brokerd/brokerd/internal/durable"
)

// Simulator stands in for the operating system. Its methods are called concurrently.
type Simulator interface {
	// Listen opens a listener on the network "tcp" or "unix".
	Listen(network, address string) (net.Listener, error)
	// Dial connects to a TCP address, or to the path of a Unix socket.
	Dial(ctx context.Context, address string) (net.Conn, error)
	// AwaitDisk blocks for as long as the disk takes for one write.
	AwaitDisk()
	// FreeBytes returns how much room the disk has at most.
	FreeBytes() int64
	// Memory returns the bytes that the node uses besides its messages.
	Memory() int64
}

// A Witness sees each message that enters or leaves a queue. Its methods are called concurrently and
// must not block.
type Witness interface {
	// Enqueued reports a message, which is copied if the cluster is a standby. The body is valid during
	// the call.
	Enqueued(vhost, queue string, offset uint64, body []byte, copied bool)
	// Consumed reports the offsets that consumers are done with.
	Consumed(vhost, queue string, first, last uint64)
	// Dropped reports the offsets that a queue gives up, unless the cluster is a standby.
	Dropped(vhost, queue string, first, last uint64)
	// Started reports a new engine of a queue.
	Started(vhost, queue string)
}

// Machine is what a node runs on. The zero value is the operating system.
type Machine struct {
	Simulator Simulator // nil for none
	Witness   Witness   // likewise
	// SystemClock is nil for the real one.
	SystemClock *clock.System
	// JournalFileSize is the length of new journal files, or zero for the default. They are filled with
	// zeros, which is costly where one process starts hundreds of nodes.
	JournalFileSize int64
	ShortLogs       ShortLogs
	// Disposable says that the node's data ends with the process, which belongs to another program.
	// The store then does not wrap unix.Mmap, and so does not survive a disk that fills up or fails.
	Disposable bool
}

// ShortLogs makes the Raft logs reach their limits soon, so that a member needs a snapshot after a
// short absence. Only tests set it. The zero value of each field means the default.
type ShortLogs struct {
	Commands int   // of the metadata between two snapshots
	History  int64 // meta.Options.HistoryBytes
	Keep     int64 // replica.Options.KeepLog
	Segment  int64 // replica.Options.SegmentSize
	Cache    int64 // journal.Options.Cache
	Unfilled bool  // journal.Options.Unfilled
}

// ShortLogsVariable is the environment variable that, if "true", gives short logs to a brokerd with
// the build tag "invariants". Other builds ignore it.
const ShortLogsVariable = "SHORT_LOGS"

// Listen opens a TCP listener. A Simulator ignores the socket options.
func (m Machine) Listen(ctx context.Context, options net.ListenConfig, address string) (net.Listener, error) {
	if m.Simulator != nil {
		return m.Simulator.Listen("tcp", address)
	}
	l, err := options.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return exclusive(l.(*net.TCPListener)), nil
}

// Dial opens a TCP connection, as package dial does. A Simulator ignores the socket options.
func (m Machine) Dial(ctx context.Context, options net.Dialer, address string) (net.Conn, error) {
	if m.Simulator != nil {
		return m.Simulator.Dial(ctx, address)
	}
	return dial.With(options)(ctx, "tcp", address)
}

// AwaitDisk precedes a write, so that a Simulator can delay it. The caller must hold no sync.Mutex
// that others may want; see tasks.Mutex.
func (m Machine) AwaitDisk() {
	if m.Simulator != nil {
		m.Simulator.AwaitDisk()
	}
}

// FreeBytes is durable.FreeBytes, unless a Simulator has less room.
func (m Machine) FreeBytes(dir string) (int64, error) {
	free, err := durable.FreeBytes(dir)
	if m.Simulator != nil {
		free = min(free, m.Simulator.FreeBytes())
	}
	return free, err
}
