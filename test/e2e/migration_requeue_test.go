//go:build e2e

package e2e

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationAwaitsRequeuedMessages widens a gap that RabbitMQ has: it confirms the end of a channel
// before the messages of a cancelled consumer are back in their queue.
func TestMigrationAwaitsRequeuedMessages(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4})
	queues := map[string]string{"sampled": "sss", "sorted": "sudsstd"}
	for name, kinds := range queues {
		m.there().withClose(func(old *migrationClient) { old.declare(name, nil) })
		m.sendKinds(name, kinds)
	}
	m.script("migrate start --from "+m.from+" --amqp amqp://"+closingLate(t, m.old.AMQP), "migrate finish --wait 2m")
	for name, kinds := range queues {
		if order := m.checkKinds(name, kinds); len(order) != len(kinds) || !slices.IsSorted(order) {
			t.Errorf("%s has the messages %v, want all %d in order", name, order, len(kinds))
		}
	}
}

// closingLate returns the address of a proxy that confirms a channel.close at once, and passes it on later.
func closingLate(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testmust.Succeed(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relayClosingLate(client, target)
		}
	}()
	return listener.Addr().String()
}

// relayClosingLate ends with either of its connections. A failed write also fails the next read.
func relayClosingLate(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	header := make([]byte, 8)
	if _, err := io.ReadFull(client, header); err != nil {
		return
	}
	_, _ = server.Write(header)
	if !bytes.HasSuffix(header, []byte{9, 1}) {
		go func() {
			defer client.Close()
			_, _ = io.Copy(client, server)
		}()
		_, _ = io.Copy(server, client)
		return
	}
	var mu sync.Mutex
	answer := func(frame []byte) {
		mu.Lock()
		defer mu.Unlock()
		_, _ = client.Write(frame)
	}
	go func() {
		defer client.Close()
		eachRawFrame(server, func(frame []byte, method wire.MethodKey) {
			if method != wire.KeyChannelCloseOk {
				answer(frame)
			}
		})
	}()
	eachRawFrame(client, func(frame []byte, method wire.MethodKey) {
		if method == wire.KeyChannelClose {
			answer(wire.AppendMethod(nil, binary.BigEndian.Uint16(frame[1:]), &wire.ChannelCloseOk{}))
			time.Sleep(150 * time.Millisecond) // the gap
		}
		_, _ = server.Write(frame)
	})
}

// eachRawFrame calls f with the frames of AMQP 0-9-1 until r fails. method is 0 for content.
func eachRawFrame(r io.Reader, f func(frame []byte, method wire.MethodKey)) {
	const headerSize = wire.FrameOverhead - 1
	for {
		frame := make([]byte, headerSize)
		if _, err := io.ReadFull(r, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame[3:])+1)...)
		if _, err := io.ReadFull(r, frame[headerSize:]); err != nil {
			return
		}
		var method wire.MethodKey
		if frame[0] == wire.FrameMethod {
			method, _ = wire.ParseMethodKey(frame[headerSize:])
		}
		f(frame, method)
	}
}
