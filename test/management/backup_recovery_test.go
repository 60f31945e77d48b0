package management

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s *site) backUp(o backup.CreateOptions) *backup.Backup {
	s.t.Helper()
	dir := testdir.New(s.t)
	s.ok(backup.Create(s.ctx, s.admin, dir, o))
	saved, err := backup.Open(dir)
	s.must(err)
	s.must(saved.Verify(s.ctx, func(int, int) {}))
	return saved
}

func (s *site) tryRestore(saved *backup.Backup) error {
	return errorOf(saved.Restore(s.ctx, s.admin, backup.RestoreOptions{}))
}

const briefTTLPolicy = `{"policies": [{"vhost": "/", "name": "ttl", "pattern": ".", "definition": {"message-ttl": 1000}}]}`

func TestRestoreKeepsMessagesFromBeforeATTL(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a := startSite(t, 1)
		for _, kind := range queueTypes {
			a.declare(kind, kind, nil)
			a.put(kind, "old")
		}
		a.define(briefTTLPolicy)
		for _, kind := range queueTypes {
			a.put(kind, "brief")
		}
		b, _, _ := a.restored()
		time.Sleep(2 * time.Second)
		for _, kind := range queueTypes {
			b.expect(kind, "old")
		}
	})
}

func TestRestoreBesideADefinitionsFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		file := loading(t, 1)
		a, b := startSite(t, 1, file), startSite(t, 1, file)
		a.ok(a.admin.DeletePolicy(a.ctx, &adminv1.DeletePolicyRequest{Vhost: "/", Name: "cap"}))
		a.ok(a.channel().QueueDelete("replies", false, false, false))
		a.declare("replies", "quorum", nil)
		a.put("replies", "reply")
		a.put("orders", "1", "2")
		a.publish("x", "", "delayed", amqp.Publishing{Headers: amqp.Table{"x-delay": 3000}})
		saved := a.backUp(backup.CreateOptions{})

		b.put("orders", "own")
		b.equal("a message is an obstacle", errors.Is(b.tryRestore(saved), backup.ErrNotEmpty), true)
		b.expect("orders", "own")
		b.ok(b.channel().Consume("orders", "c", true, false, false, false, nil))
		b.equal("a consumer is an obstacle", errors.Is(b.tryRestore(saved), backup.ErrNotEmpty), true)
		b.equal("a refusal leaves the cluster frozen", b.Nodes[0].Broker().RestoresAll(), false)
		b.must(b.channel().Cancel("c", false))

		early := "early"
		b.ok(saved.Restore(b.ctx, b.admin, backup.RestoreOptions{Progress: func(backup.Progress) {
			if early != "" {
				b.must(b.channel().Publish("", "orders", false, false, amqp.Publishing{Body: []byte(early)}))
				early = ""
				settle()
			}
		}}))
		b.expect("orders", "1", "2", "early", "delayed")
		b.expect("replies", "reply")
		b.equal("the type", b.queue("replies").GetType(), "quorum")
		b.equal("its backups tell of the restore", b.backUp(backup.CreateOptions{}).Info.Origin.Restored.After(saved.Info.Created), true)
	})
}

func TestBackupSavesWhatItCanRead(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a := startSite(t, 3)
		const unreachable = 12
		for i := range unreachable {
			name := fmt.Sprint("cache", i)
			a.declare(name, "classic", amqp.Table{"x-dead-letter-exchange": ""})
			a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: a.Nodes[2].Name}))
		}
		a.declare("orders", "quorum", amqp.Table{"x-dead-letter-exchange": ""})
		a.put("orders", "m")
		a.must(a.Nodes[2].Stop())
		began := time.Now()
		saved := a.backUp(backup.CreateOptions{AllowIncomplete: true})
		a.equal("it waits for each queue", time.Since(began) > 3*time.Minute, false)
		a.equal("unread queues", len(saved.Info.Unread), unreachable)
		a.refused("the outcome", codes.Unavailable, saved.Info.Failure())
		b := startSite(t, 1)
		b.must(b.tryRestore(saved))
		b.expect("orders", "m")
		b.expect("cache0")
	})
}

func TestDoctorKnowsOfBackups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		finds := func(want string) {
			t.Helper()
			r, err := s.admin.Diagnose(s.ctx, &adminv1.DiagnoseRequest{Checks: []string{"backups"}})
			if got := fmt.Sprint(r.GetFindings()); err != nil || !strings.Contains(got, want) {
				t.Errorf("got %s and %v, want %q", got, err, want)
			}
		}
		after := func(r *adminv1.ReportBackupRequest, want string) {
			t.Helper()
			settle()
			s.ok(adminv1.NewBackupServiceClient(s.admin).ReportBackup(s.ctx, r))
			finds(want)
		}
		after(&adminv1.ReportBackupRequest{Failure: "a typo"}, "[]")
		after(&adminv1.ReportBackupRequest{Failure: "no space", Series: true}, "no space")
		after(&adminv1.ReportBackupRequest{}, "[]")
		s.ok(s.Nodes[0].Broker().Meta().Propose(s.ctx, history.Backups{}.With(time.Now().Add(-48*time.Hour), "", true).Store()))
		finds("backups have stopped")
		after(&adminv1.ReportBackupRequest{Forget: true}, "[]")
	})
}

func TestRestoresTakeTurns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1, func(c *config.Config) { c.Memory.Limit = 256 << 20 })
		s.declare("q", "classic", nil)
		var b block.Block
		b.Append(&block.Record{Body: []byte("m")})
		var calls []adminv1.BackupService_RestoreQueueClient
		for range 3 {
			call, err := adminv1.NewBackupServiceClient(s.admin).RestoreQueue(s.ctx)
			s.must(err)
			s.must(call.Send(&adminv1.RestoreQueueRequest{Vhost: "/", Name: "q", Blocks: block.AppendStored(nil, block.Header{Count: 1}, b.Records)}))
			calls = append(calls, call)
			settle()
		}
		s.backUp(backup.CreateOptions{}) // it has turns of its own
		for _, call := range calls {
			s.expect("q", "m")
			s.ok(call.CloseAndRecv())
		}
	})
}

func TestOvertakenRestoreRepeatsNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSite(t, 1), startSite(t, 1)
		for _, kind := range queueTypes {
			withOne(nil)(a, kind, kind)
		}
		saved := a.backUp(backup.CreateOptions{})
		_, err := saved.Restore(b.ctx, b.admin, backup.RestoreOptions{Progress: func(p backup.Progress) {
			if p.Queues == 1 {
				b.must(b.tryRestore(saved))
			}
		}})
		b.refused("the slower run", codes.Aborted, err)
		for _, kind := range queueTypes {
			b.expect(kind, "m")
		}
	})
}

func TestRestoreOutlastsAChangeOfLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSite(t, 1), startSite(t, 3)
		a.declare("q", "quorum", nil)
		var bodies []string
		for i := range 8 { // several parts
			bodies = append(bodies, strings.Repeat(fmt.Sprint(i), 200<<10))
			a.put("q", bodies[i])
		}
		saved, moved := a.backUp(backup.CreateOptions{}), false
		done, err := saved.Restore(b.ctx, b.admin, backup.RestoreOptions{Progress: func(p backup.Progress) {
			if p.Messages < 4 || moved {
				return
			}
			moved = true
			settle()
			for _, n := range b.Nodes[:2] { // one of them does not lead
				b.ok(b.admin.TransferLeadership(b.ctx, &adminv1.TransferLeadershipRequest{Vhost: "/", Name: "q", Node: n.Name}))
			}
		}})
		b.must(err)
		if !moved || done.Messages != 8 {
			t.Errorf("the leader has changed: %v; the restore counts %d messages, want 8", moved, done.Messages)
		}
		b.expect("q", bodies...)
	})
}
