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
		_ = c.SetReadDeadline(time.Now().Add(testwait.Patience))
		_, _ = c.Write([]byte("AMQP\x00\x00\x09\x01")) // a refusal also fails the read
		_, err = c.Read(make([]byte, 1))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("a connection is neither greeted nor refused")
		}
		return err != nil
	}
	// The first refusal may be due to a file that the node has open for a moment.
	for refusals := 0; refusals < 4; {
		if refused() {
			refusals++
		}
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
