package node_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// holdsExactly empties a queue and compares the bodies.
func (c *channel) holdsExactly(t *testing.T, queue string, want ...string) {
	t.Helper()
	var got []string
	for {
		d, ok, err := c.Get(queue, true)
		if c.must(err); !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, want) {
		t.Errorf("queue %s has %q, want %q", queue, got, want)
	}
}

// TestRestoreAgain interrupts a restore twice, for longer than any timer of its queues.
func TestRestoreAgain(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		dial := func() *channel { return newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL()))) }
		ch := dial()
		ch.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		for name, arguments := range map[string]amqp.Table{
			"work": nil, "brief": {"x-expires": 4500}, "ranked": {"x-max-priority": 3, "x-message-deduplication": true},
			"log":   {"x-queue-type": "stream"},
			"retry": {"x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"},
			"held": {"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
				"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "absent"},
		} {
			ch.declare(name, arguments)
			ch.send("", name, amqp.Table{"x-deduplication-header": "key"}, name)
		}
		ch.bind("work", "", "later")
		ch.send("later", "", amqp.Table{"x-delay": 3000}, "delayed")
		letter, _, err := ch.Get("held", false)
		ch.must(errors.Join(err, letter.Reject(false)))
		ch.send("", "held", nil, "alive")
		dir := t.TempDir()
		orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
		b := orPanic(backup.Open(dir))
		c.Nodes[0].Kill()

		c = testcluster.Start(t, 1)
		interrupt := func(o backup.RestoreOptions, queues int) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			o.Progress = func(p backup.Progress) {
				if p.Queues == queues {
					cancel()
				}
			}
			if _, err := b.Restore(ctx, c.Nodes[0].Admin(), o); err == nil || ctx.Err() == nil {
				t.Fatalf("interrupted after %d queues: %v", queues, err)
			}
			time.Sleep(5 * time.Second)
		}
		interrupt(backup.RestoreOptions{}, 6)
		c.Nodes[0].Kill()
		c.Nodes[0].Start()
		interrupt(backup.RestoreOptions{}, 2)
		if _, err := backup.Create(t.Context(), c.Nodes[0].Admin(), t.TempDir(), backup.CreateOptions{}); err == nil {
			t.Error("a cluster that is half restored is backed up")
		}
		ch = dial()
		ch.holdsExactly(t, "brief")
		for _, name := range []string{"work", "log"} {
			ch.must(ch.Publish("", name, false, false, amqp.Publishing{Body: []byte("newer")}))
		}
		time.Sleep(time.Second)
		orPanic(b.Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{}))
		ch.holdsExactly(t, "brief", "brief")
		ch.declare("absent", nil)
		time.Sleep(5 * time.Second)
		ch.holdsExactly(t, "work", "work", "newer", "retry", "delayed")
		ch.holdsExactly(t, "ranked", "ranked")
		ch.holdsExactly(t, "held", "alive")
		ch.holdsExactly(t, "absent", "held")
		if n := orPanic(ch.QueueDeclarePassive("log", true, false, false, false, nil)).Messages; n != 2 {
			t.Errorf("the stream has %d messages, want 2", n)
		}
		if _, err := b.Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{}); !errors.Is(err, check.ErrFailed) ||
			strings.Count(err.Error(), "brief") != 1 || strings.Contains(err.Error(), "work") {
			t.Errorf("a finished restore is repeated: got %v, want only the queue that has expired", err)
		}
		ch.holdsExactly(t, "work")

		for queues := range 2 {
			interrupt(backup.RestoreOptions{VHost: "/", As: "copy"}, queues+1)
		}
		ch.send("", "work", nil, "not frozen")
		var warnings []string
		orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), t.TempDir(), backup.CreateOptions{Warn: func(w string) { warnings = append(warnings, w) }}))
		if !slices.Contains(warnings, "vhost 'copy' lacks messages, because its restore is unfinished") {
			t.Errorf("a backup of a half-restored vhost warns only of %q", warnings)
		}
		orPanic(adminv1.NewVHostServiceClient(c.Nodes[0].Admin()).DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "copy"}))
		if left := cluster.UnfinishedRestores(c.Nodes[0].Broker().State()); len(left) > 0 {
			t.Errorf("a deleted vhost leaves %v", left)
		}
	})
}

func TestBackupCarriesBehaviour(t *testing.T) {
	upgraded(t, meta.Release03, 1, func(c *three, t *testing.T) {
		c.fillUnderTwoPolicies(c.channel(t, 0))
		dir := t.TempDir()
		orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
		b := orPanic(backup.Open(dir))
		orPanic(b.Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{VHost: "/", As: "copy"}))
		if got := c.Nodes[0].Broker().State().OldestReader(); got != meta.Release03 {
			t.Errorf("the restore of a vhost leaves a way back only to %s", got)
		}
		c.Nodes[0].Kill()
		n := testcluster.Start(t, 1).Nodes[0]
		orPanic(b.Restore(t.Context(), n.Admin(), backup.RestoreOptions{}))
		if got := n.Broker().State().Behaviour(); got != meta.Release03 {
			t.Errorf("the restored cluster has the behaviour of %s", got)
		}
	})
}

func TestBackupKeepsWhatTheLastReleaseDid(t *testing.T) {
	t.Parallel()
	for last, want := range map[meta.Release]bool{meta.Release04: false, meta.Release05: true} {
		t.Run(last.String(), func(t *testing.T) {
			upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
				c.restartAfter(last)
				dir := t.TempDir()
				orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
				c.Nodes[0].Kill()
				n := testcluster.Start(t, 1).Nodes[0]
				orPanic(orPanic(backup.Open(dir)).Restore(t.Context(), n.Admin(), backup.RestoreOptions{}))
				if s := n.Broker().State(); s.Behaviour() != meta.Release04 || s.Ran05() != want {
					t.Errorf("got the behaviour of %s, with the early changes of 0.5.0: %v; want %v", s.Behaviour(), s.Ran05(), want)
				}
			})
		})
	}
}

func TestBackupWithoutBehaviourLosesNothing(t *testing.T) {
	t.Parallel()
	shovel := func(source string) func(*three, *channel) {
		return func(c *three, _ *channel) {
			orPanic(c.Nodes[0].Admin().PutParameter(c.t.Context(), &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel",
				Name: "s", Value: `{"src-uri": "` + source + `", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-exchange": "amq.direct"}`}}))
			time.Sleep(5 * time.Second)
		}
	}
	for name, test := range map[string]struct {
		from, want meta.Release
		furnish    func(*three, *channel)
		keeps      bool // the shovel is told to keep what is unroutable
	}{
		"plain":                                {meta.Release03, meta.Release04, func(_ *three, ch *channel) { ch.declare("orders", nil) }, false},
		"policies":                             {meta.Release03, meta.Release03, (*three).fillUnderTwoPolicies, false},
		"shovel of 0.3.0":                      {meta.Release03, meta.Release04, shovel("amqp://"), true},
		"shovel of 0.4.0":                      {meta.Release04, meta.Release04, shovel("amqp://"), false},
		"shovel of 0.4.0 without a queue here": {meta.Release04, meta.Release04, shovel("amqp:///elsewhere"), true},
	} {
		t.Run(name, func(t *testing.T) {
			upgraded(t, test.from, 1, func(c *three, t *testing.T) {
				test.furnish(c, c.channel(t, 0))
				dir := t.TempDir()
				orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
				b := orPanic(backup.Open(dir))
				b.Info.Behaviour = ""
				c.Nodes[0].Kill()
				n := testcluster.Start(t, 1, func(c *config.Config) { c.Queue.StrictPolicies = true }).Nodes[0]
				orPanic(b.Restore(t.Context(), n.Admin(), backup.RestoreOptions{}))
				if got := n.Broker().State().Behaviour(); got != test.want {
					t.Errorf("the restored cluster has the behaviour of %s, want %s", got, test.want)
				}
				p := n.Broker().State().Parameter("/", "shovel", "s")
				if keeps := p != nil && strings.Contains(string(p.Value), `"dest-unroutable":"keep"`); keeps != test.keeps {
					t.Errorf("the shovel keeps unroutable messages: %v, want %v", keeps, test.keeps)
				}
			})
		})
	}
}
