package perf

import (
	"io"
	"net"
	"testing"
)

// BenchmarkSplice passes bodies of 1 MiB on from one socket to another: by way of memory, as a
// broker does that keeps them, and by splice, with which they stay in the kernel (on Linux). They
// come in frames of 128 KiB, whose headers are read in both cases.
func BenchmarkSplice(b *testing.B) {
	const frames, header, frame = 8, 8, 128 << 10
	memory := make([]byte, frame)
	for _, way := range []struct {
		name string
		pass func(from, to *net.TCPConn) error
	}{
		{"memory", func(from, to *net.TCPConn) error {
			if _, err := io.ReadFull(from, memory); err != nil {
				return err
			}
			_, err := to.Write(memory)
			return err
		}},
		{"splice", func(from, to *net.TCPConn) error {
			if _, err := io.ReadFull(from, memory[:header]); err != nil {
				return err
			}
			if _, err := to.Write(memory[:header]); err != nil {
				return err
			}
			_, err := to.ReadFrom(&io.LimitedReader{R: from, N: frame - header})
			return err
		}},
	} {
		b.Run(way.name, func(b *testing.B) {
			sender, from := tcpPair(b)
			to, receiver := tcpPair(b)
			b.SetBytes(frames * frame)
			received := make(chan error, 1)
			go func() {
				got := make([]byte, frame)
				for range b.N * frames {
					if _, err := io.ReadFull(receiver, got); err != nil {
						received <- err
						return
					}
				}
				received <- nil
			}()
			go func() {
				body := make([]byte, frames*frame)
				for range b.N {
					if _, err := sender.Write(body); err != nil {
						return // the relay sees it
					}
				}
			}()
			for range b.N * frames {
				if err := way.pass(from, to); err != nil {
					b.Fatal(err)
				}
			}
			if err := <-received; err != nil {
				b.Fatal(err)
			}
		})
	}
}

// tcpPair returns both ends of a connection over loopback, which end with the benchmark.
func tcpPair(b *testing.B) (client, server *net.TCPConn) {
	b.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	s, err := l.Accept()
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _, _ = c.Close(), s.Close() })
	return c.(*net.TCPConn), s.(*net.TCPConn)
}
