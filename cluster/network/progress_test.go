package network

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// TestDeadlinesFollowProgress sends a message that takes much longer than its deadline, and then
// one that nobody reads.
func TestDeadlinesFollowProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, size = 200 * time.Millisecond, 24 << 20
		near, far := net.Pipe()
		defer near.Close()
		c := &progressConn{Conn: near}
		answered := make(chan error, 1)
		go func() {
			for left := int64(size); left > 0; {
				n, err := io.CopyN(io.Discard, far, min(left, 2<<20))
				if left -= n; err != nil {
					answered <- err
					return
				}
				time.Sleep(limit / 2)
			}
			_, err := far.Write([]byte{1})
			answered <- err
		}()
		if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(make([]byte, size)); err != nil {
			t.Fatalf("a message that gets on: %v", err)
		}
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			t.Fatalf("its answer: %v", err)
		}
		if err := <-answered; err != nil {
			t.Fatal(err)
		}
		if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("an answer that does not come: %v, want the end of its time", err)
		}
	})
}
