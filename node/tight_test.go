package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMovesWaitForDiskSpace has node 0 report a tight disk. All times are fake.
func TestMovesWaitForDiskSpace(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		tight := func(is bool) {
			c.node(0).Broker().Cluster().SetTightDisk(is)
			time.Sleep(1500 * time.Millisecond)
		}
		here, there, conn := c.channel(t, 0), c.channel(t, 1), c.dial(t, 2)
		quorum := amqp.Table{"x-queue-type": "quorum"}
		source := func(ch *channel, kind, target string) {
			ch.declare("to-"+target, amqp.Table{"x-queue-type": kind, "x-max-length": 1,
				"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
		}
		for _, name := range []string{"local", "remote", "due"} {
			here.declare(name, nil)
		}
		there.declare("follower", quorum)
		there.declare("roomy", nil)
		source(here, "classic", "local")
		source(there, "quorum", "remote")
		source(there, "classic", "follower")
		source(here, "classic", "roomy")
		here.exchange("late", "x-delayed-message", amqp.Table{"x-delayed-type": "direct"})
		here.bind("due", "", "late")
		targets := []string{"local", "remote", "follower", "roomy", "due"}
		expect := func(when string, want ...int) {
			t.Helper()
			var got []int
			for _, name := range targets {
				got = append(got, ready(conn, name))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%s: %v have %v messages, want %v", when, targets, got, want)
			}
		}
		sent := 0
		send := func() { // pushes the previous message out of each source
			for _, name := range targets[:4] {
				there.send("", "to-"+name, nil, fmt.Sprint(sent))
			}
			if sent > 0 {
				there.send("late", "", amqp.Table{"x-delay": 10}, fmt.Sprint(sent-1))
			}
			sent++
			time.Sleep(500 * time.Millisecond)
		}

		tight(true)
		for range 4 {
			send()
		}
		expect("on a tight disk", 1, 1, 1, 3, 1)
		admin := c.Nodes[0].Admin()
		due := orPanic(admin.ListDelayedMessages(t.Context(), &adminv1.ListDelayedMessagesRequest{Vhost: "/", Name: "late", Exchange: true})).GetTotal()
		found := orPanic(admin.Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"waiting_dead_letters"}})).GetFindings()
		if due != 2 || !slices.ContainsFunc(found, func(f *adminv1.Finding) bool { return f.GetObject() == "late" }) {
			t.Errorf("the exchange shows %d of 2 due messages, and doctor finds %v", due, found)
		}
		if err := c.move(2, "roomy", 0, time.Minute); err == nil || !strings.Contains(err.Error(), "short of disk space") {
			t.Errorf("a move to the tight disk: %v", err)
		}
		if _, err := c.channel(t, 2).QueueDelete("to-local", false, false, false); err == nil {
			t.Fatal("a source was deleted with the only copy of its dead letters")
		}
		if n := ready(conn, "to-local"); n != 0 {
			t.Errorf("the refused deletion has left %d messages, whose space is needed", n)
		}
		for _, name := range targets {
			ch := c.channel(t, 2)
			got := bodies(take(t, orPanic(ch.Consume(name, "drain", true, false, false, false, nil)), 3))
			if ch.must(ch.Cancel("drain", false)); !slices.Equal(got, []string{"0", "1", "2"}) {
				t.Errorf("consumed %v from %s", got, name)
			}
		}

		for range 3 {
			send()
		}
		expect("without consumers again", 1, 1, 1, 3, 1)
		tight(false)
		expect("with room", 2, 3, 3, 3, 3)
		orPanic(there.QueueDelete("to-local", false, false, false))
		there.must(c.move(2, "roomy", 0, time.Minute))
	})
}
