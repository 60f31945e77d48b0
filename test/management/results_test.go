package management

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/check"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These tests are about what commands find when they look at their result.

func (s *site) fails(err error, reason string) {
	s.t.Helper()
	if !errors.Is(err, check.ErrFailed) || !strings.Contains(err.Error(), reason) {
		s.t.Errorf("got %v, want a failed check with %q", err, reason)
	}
}

// leftOut returns the losses that commands have recorded, by name.
func (s *site) leftOut() map[string]uint64 {
	s.t.Helper()
	r, err := s.admin.ListLosses(s.ctx, &adminv1.ListLossesRequest{})
	s.must(err)
	all := map[string]uint64{}
	for _, l := range r.GetLosses() {
		if l.GetReason() == "left-out" {
			all[l.GetName()] += l.GetMessages()
		}
	}
	return all
}

// spoiling is a folder whose disk changes the definitions when the backup is finished.
type spoiling struct{ backup.Folder }

func (f spoiling) Seal(name string, data []byte) error {
	return errors.Join(f.Folder.Seal(name, data), os.WriteFile(filepath.Join(f.String(), "definitions.json"), nil, 0o600))
}

func TestBackupIsReadBackAndNamesItsOmissions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		named, err := s.channel().QueueDeclare("", true, false, false, false, nil)
		s.must(err)
		s.ok(s.channel().QueueDeclare("mine", false, false, true, false, nil))
		info, err := backup.Create(s.ctx, s.admin, testdir.New(t), backup.CreateOptions{})
		s.must(errors.Join(err, check.Err(info.Check)))
		s.mentions(info.Check.GetLeftOut(), named.Name)
		s.mentions(info.Check.GetLeftOut(), "exclusive queues of vhost '/'")

		_, err = backup.CreateIn(s.ctx, s.admin, spoiling{backup.Dir(testdir.New(t))}, backup.CreateOptions{})
		s.equal("a backup that the disk has spoilt is damaged", errors.Is(err, backup.ErrDamaged), true)
	})
}

func TestRestoreNoticesWhatARestartHasDropped(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSite(t, 1), startSite(t, 1)
		a.declare("q", "classic", nil)
		a.must(a.channel().Publish("", "q", false, false, amqp.Publishing{Body: []byte("transient")}))
		a.put("q", "persistent")
		saved := a.backUp(backup.CreateOptions{})
		_, err := saved.Restore(b.ctx, b.admin, backup.RestoreOptions{Progress: func(backup.Progress) {
			b.stopAndStart()
			settle()
		}})
		b.fails(err, "queue 'q' in vhost '/': the number of messages is 1 instead of 2")
		b.must(b.tryRestore(saved))
		b.expect("q", "transient", "persistent")
	})
}

func TestRepeatedRestoreChecksAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSite(t, 1), startSite(t, 1)
		a.exchange("orders", "fanout", nil)
		a.bind("orders")
		a.declare("brief", "quorum", amqp.Table{"x-message-ttl": 5000})
		a.declare("short", "classic", amqp.Table{"x-max-length": 1})
		a.declare("log", "stream", nil)
		for _, queue := range []string{"orders", "brief", "short", "log"} {
			a.put(queue, "saved")
		}
		saved := a.backUp(backup.CreateOptions{})
		b.must(b.tryRestore(saved))
		b.expect("orders", "saved")
		b.put("short", "newer")
		b.put("log", "newer")
		time.Sleep(6 * time.Second) // the TTL
		b.must(b.tryRestore(saved))
		b.expect("orders")

		b.must(b.channel().QueueUnbind("orders", "", "orders", nil))
		b.fails(b.tryRestore(saved), "binding")
		b.ok(b.channel().QueueDelete("log", false, false, false))
		b.declare("log", "stream", nil)
		b.fails(b.tryRestore(saved), "the next offset is 0 instead of 1")
	})
}

func TestRestoreNamesWhatItCannotCarry(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSite(t, 1), startSite(t, 1)
		a.exchange("events", "topic", nil)
		a.exchange("dead", "fanout", nil)
		a.declare("q", "classic", amqp.Table{"x-dead-letter-exchange": "dead"})
		a.put("q", "m")
		saved := a.backUp(backup.CreateOptions{})
		b.exchange("events", "direct", nil)
		b.fails(b.tryRestore(saved), "exchange events in vhost / differs")
		b.expect("q", "m") // the cluster serves all the same

		b.ok(b.channel().QueueDelete("q", false, false, false))
		b.must(b.channel().ExchangeDelete("dead", false, false))
		b.fails(errorOf(saved.RestoreQueue(b.ctx, b.admin, "q", backup.RestoreOptions{VHost: "/"})), "dead-letter exchange 'dead' is missing")
		b.exchange("dead", "fanout", nil)
		b.ok(saved.RestoreQueue(b.ctx, b.admin, "q", backup.RestoreOptions{VHost: "/"}))
		b.expect("q", "m")
	})
}

func TestSwitchoverAnnouncesAndRecordsWhatItLeavesOut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.ok(a.channel().QueueDeclare("scratch", false, false, false, false, nil))
		a.ok(a.channel().QueueDeclare("mine", false, false, true, false, nil))
		a.put("scratch", "1", "2")
		a.put("mine", "1")
		for range 2 {
			r, err := b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{})
			b.must(errors.Join(err, check.Err(r.GetCheck())))
			b.mentions(r.GetCheck().GetLeftOut(), "queue 'scratch' in vhost '/', with 2 messages")
			b.equal("the losses", b.leftOut(), "map[mine:1 scratch:2]")
		}
		a.awaitCopy()
		a.takeOver(b)
		a.equal("the losses of the way back", a.leftOut(), "map[]")
	})
}

func TestPromotionFailsWhileAQueueIsDown(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 3)
		a.declare("far", "classic", nil)
		b.follow(a)
		down := b.Nodes[2]
		b.ok(b.admin.MoveQueue(b.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "far", Node: down.Name}))
		b.awaitCopy()
		a.Nodes[0].Kill()
		b.must(down.Stop())
		b.fails(promote(b.ctx, b.admin), "queue 'far' in vhost '/' is out of reach")
		b.must(down.Start())
		b.AwaitLinks()
		b.must(promote(b.ctx, b.admin))
	})
}

func TestRescueOutlastsADrill(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		east, west := startPair(t)
		east.order("shop")
		west.awaitCopy()
		between(east, west, (*testnet.Proxy).Cut)
		east.put("q", "only east")
		east.order("shop")
		east.Nodes[0].Kill()
		between(east, west, (*testnet.Proxy).Mend)
		west.promote()
		west.ok(west.pair.DetachStandby(west.ctx, &adminv1.DetachStandbyRequest{}))
		west.ok(west.admin.DeleteVHost(west.ctx, &adminv1.DeleteVHostRequest{Name: "shop"}))
		west.order("shop") // of another tenant
		north := startSite(t, 1)
		north.follow(west)
		for range 2 {
			north.takeOver(west)
			west.follow(north) // as after a change of the password
			west.takeOver(north)
			north.awaitCopy()
		}
		east.restart()
		east.awaitRole(superseded)
		east.rescue()
		west.expect("q", "old", "only east")
		west.equal("the orders", west.orders(), "map[shop:1]")
	})
}

func TestRescueBringsTheRouteOfDeadLetters(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		between(a, b, (*testnet.Proxy).Cut)
		a.exchange("dead", "fanout", nil)
		a.bind("dead")
		a.declare("parked", "classic", nil)
		const ttl = 10 * time.Minute
		for name, args := range map[string]amqp.Table{
			"by exchange": {"x-dead-letter-exchange": "dead"},
			"by key":      {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "parked"},
			"by policy":   {},
		} {
			args["x-message-ttl"] = ttl.Milliseconds()
			a.declare(name, "classic", args)
			a.put(name, name)
		}
		const policy = `{"policies": [{"vhost": "/", "name": "p", "pattern": "policy", "definition": {"dead-letter-exchange": "dead"}}]}`
		a.define(policy)
		a.ok(a.channel().QueueDeclare("scratch", false, false, false, false, nil))
		a.put("scratch", "m")
		b.promote()
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)

		err := a.tryRescue()
		a.refused("a rescue without the policy", codes.Aborted, err)
		a.mentions(err, "set the policy")
		b.define(policy)
		r, err := a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})
		a.must(errors.Join(err, check.Err(r.GetCheck())))
		a.mentions(r.GetCheck().GetLeftOut(), "scratch")
		for name, target := range map[string]string{"by exchange": "dead", "by key": "parked", "by policy": "dead"} {
			b.must(b.get(name).Reject(false))
			b.expect(target, name)
		}

		b.must(b.channel().ExchangeDelete("dead", false, false))
		b.ok(b.channel().QueueDelete("by key", false, false, false))
		err = rescue(a.ctx, a.admin)
		a.fails(err, "dead-letter exchange 'dead' is missing")
		a.fails(err, "queue 'by key' in vhost '/' has got messages, and is missing")
		a.follow(b)
		a.equal("what follow has dropped", a.leftOut(), "map[scratch:1]")
	})
}
