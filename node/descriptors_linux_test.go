package node_test

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestIdleConnectionsLeaveDescriptors opens idle connections until no more are taken: persistent
// messages are stored all the same, health says what is wrong, and new clients are served once
// there is room.
func TestIdleConnectionsLeaveDescriptors(t *testing.T) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	few := limit
	few.Cur = 256
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &few); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			t.Error(err)
		}
	})
	n := startNode(t, nil)
	ch, err := dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{}).Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		_, err = ch.QueueDeclare("orders", true, false, false, false, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	var idle []net.Conn
	refused := func() bool {
		c, err := net.Dial("tcp", n.Addrs()[0])
		if err != nil {
			t.Fatal(err)
		}
		idle = append(idle, c)
		_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		_, err = c.Read(make([]byte, 1))
		return !errors.Is(err, os.ErrDeadlineExceeded)
	}
	for !refused() {
		if len(idle) > 256 {
			t.Fatal("more connections than descriptors")
		}
	}
	if got := n.NotReady(); !strings.Contains(got, "file descriptors") {
		t.Errorf("health says %q", got)
	}
	for range 200 {
		c, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "orders", true, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, Body: make([]byte, 10_000)})
		if err != nil {
			t.Fatal(err)
		}
		if !c.Wait() {
			t.Fatal("a message was refused")
		}
	}
	for _, c := range idle {
		_ = c.Close()
	}
	testwait.Until(t, "ready again", func() bool { return n.NotReady() == "" })
	dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{})
}
