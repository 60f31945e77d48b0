package peer

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/socket"
)

// stream carries the messages of a link over a connection of its own, each behind its length in four bytes. One goroutine at a time
// sends, and one receives. They use the socket themselves: a link has nothing else to carry, and at moderate rates waking up other
// goroutines for each message costs more than all the rest.
type stream struct {
	conn   net.Conn
	direct *socket.Socket // nil when conn cannot be written to without waiting
	in     *bufio.Reader
	born   time.Time
	turns  socket.Turns // of who receives
	out    []byte       // kept from one message to the next
	rest   []byte       // the part of out that is still to be written
}

const (
	streamBuffer = 128 << 10
	// keptOutput is the most that a stream keeps for the next message.
	keptOutput = 2 * chunkBytes
	lengthLen  = 4
)

func newStream(c net.Conn) *stream {
	s := &stream{conn: c, direct: socket.New(c), born: time.Now()}
	s.in = bufio.NewReaderSize(socket.Reader(c, s.direct, &s.turns), streamBuffer)
	return s
}

// send sends m. Without wait some of it may stay in rest, for finish; there must be nothing in rest and direct must be there.
func (s *stream) send(m proto.Message, wait bool) error {
	if err := s.finish(); err != nil {
		return err
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(append(s.out[:0], make([]byte, lengthLen)...), m)
	if err != nil {
		return err
	}
	if len(b)-lengthLen > maxMessage {
		return fmt.Errorf("message of %d bytes, at most %d go over a link", len(b)-lengthLen, maxMessage)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-lengthLen))
	if s.out = b; cap(b) > keptOutput {
		s.out = nil
	}
	s.rest = b
	if wait {
		return s.finish()
	}
	n, err := s.direct.TryWrite(b)
	s.rest = b[n:]
	return err
}

// finish writes what send has left.
func (s *stream) finish() error {
	if len(s.rest) == 0 {
		return nil
	}
	_, err := s.conn.Write(s.rest)
	s.rest = nil
	return err
}

// receive waits for the next message and returns how many bytes it had.
func (s *stream) receive(m proto.Message) (n int, err error) {
	head, err := s.in.Peek(lengthLen)
	if err != nil {
		return 0, err
	}
	n = int(binary.BigEndian.Uint32(head))
	if n > maxMessage {
		return 0, fmt.Errorf("message of %d bytes, at most %d come over a link", n, maxMessage)
	}
	_, _ = s.in.Discard(lengthLen) // they are there
	if n > s.in.Size() {
		b := make([]byte, n)
		if _, err := io.ReadFull(s.in, b); err != nil {
			return 0, err
		}
		return n, proto.Unmarshal(b, m)
	}
	b, err := s.in.Peek(n)
	if err != nil {
		return 0, err
	}
	err = proto.Unmarshal(b, m) // which copies
	_, _ = s.in.Discard(n)
	return n, err
}
