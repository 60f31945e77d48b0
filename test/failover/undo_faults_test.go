package failover

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// withUndo runs a test with six messages in a classic queue of the first node.
func withUndo(t *testing.T, nodes int, test func(*testing.T, *testcluster.Cluster, *victim)) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, nodes)
		keepByDefault(t, c.Nodes[0], `{"undo": "1D"}`)
		test(t, c, newVictim(t, c, c.Nodes[0], "orders", "classic", 6))
	})
}

func TestConcurrentRestoresRepeatNothing(t *testing.T) {
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		v.purge()
		v.soon("6 purged", v.kept)
		for _, keys := range []string{"[135]", ""} { // the first is noted, the second trimmed
			var all sync.WaitGroup
			for i := range 6 {
				all.Go(func() {
					through := victim{t: t, n: c.Nodes[i%3], name: v.name}
					_, err := through.restore(&adminv1.RestoreKeptRequest{Filter: &adminv1.MessageFilter{RoutingKeyRegex: keys}})
					if err != nil && status.Code(err) != codes.Aborted {
						t.Error(err)
					}
				})
			}
			all.Wait()
		}
		v.expect(1, 3, 5, 0, 2, 4)
	})
}

func TestOnlyASilentRestoreIsOvertaken(t *testing.T) {
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		v.settle(2, adminv1.AckMode_ACK_MODE_REJECT)
		v.purge()
		v.soon("4 purged, 2 rejected", v.kept)
		b, batches := c.Nodes[1].Broker(), 0
		all := undo.Selection{Reasons: undo.Reasons, Match: func(*block.Record) bool { return true }}
		err := b.Undo().Bins().Restore(t.Context(), undo.Name{VHost: b.State().VHostIdentity("/"), Queue: v.name}, all, func(string, []block.Record) ([]bool, error) {
			batches++
			time.Sleep(15 * time.Second)
			if _, err := v.restore(&adminv1.RestoreKeptRequest{}); status.Code(err) != codes.Aborted {
				t.Errorf("beside a slow restore: %v", err)
			}
			must(v.restore(&adminv1.RestoreKeptRequest{DryRun: true}))
			c.Isolate(c.Nodes[1])
			v.soon("<nil>", func() string { _, err := v.restore(&adminv1.RestoreKeptRequest{}); return fmt.Sprint(err) })
			c.Heal()
			c.AwaitLinks()
			v.soon("", (&victim{t: t, n: c.Nodes[1], name: v.name}).kept)
			return nil, nil
		})
		if err != undo.ErrOvertaken || batches != 1 {
			t.Errorf("the first restore has ended after %d batches with %v", batches, err)
		}
		v.expect(0, 1, 2, 3, 4, 5)
	})
}

func TestAShortDiskCostsOnlyTheLargestTenant(t *testing.T) {
	testwait.Long(t)
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		b, short := v.n.Broker(), c.Nodes[1]
		must(b.Cluster().Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: "large"}}))
		must(b.Cluster().Propose(t.Context(), meta.SetPermission{Permission: meta.Permission{User: "guest", VHost: "large", Configure: ".*", Write: ".*", Read: ".*"}}))
		ch := must(must(c.DialAMQP(v.n.URL() + "large")).Channel())
		testmust.Succeed(t, declareHere(ch, "bulk", "classic", 0))
		testmust.Succeed(t, ch.Confirm(false))
		for range 8 {
			must(ch.PublishWithDeferredConfirm("", "bulk", false, false, amqp.Publishing{Body: make([]byte, 1e6)})).Wait()
		}
		must(ch.QueuePurge("bulk", false))
		v.purge()
		kept := func() string {
			var n uint64
			for _, k := range must(v.n.Admin().ListKept(t.Context(), &adminv1.ListKeptRequest{Vhost: "large"})).GetKept() {
				n += k.GetMessages() - k.GetWaiting()
			}
			return fmt.Sprint(n, " and ", v.kept())
		}
		v.soon("8 and 6 purged", kept)
		alarm := diskAlarmAt(t, short)
		for _, step := range []struct {
			free int64
			left int
			stay time.Duration // of fake time, in which the disk shows no gain
		}{{2*alarm - 1.5e6, 6, 3 * time.Second}, {alarm * 7 / 4, 4, 15 * time.Second}, {alarm - 20e6, 4, 15 * time.Second}} {
			short.FillDisk(step.free)
			want := fmt.Sprint(step.left, " and 6 purged")
			v.soon(want, kept)
			if time.Sleep(step.stay); kept() != want {
				t.Fatalf("with %d bytes free, %s are kept, want %s", step.free, kept(), want)
			}
		}
	})
}

func TestAWarningEndsWithTheRestore(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		for range 2 {
			v.settle(6, adminv1.AckMode_ACK_MODE_REJECT)
			must(v.restore(&adminv1.RestoreKeptRequest{DryRun: true}))
			must(v.restore(&adminv1.RestoreKeptRequest{Filter: &adminv1.MessageFilter{RoutingKeyRegex: "[0-4]"}}))
			v.soon(v.name, v.warnings)
			must(v.restore(&adminv1.RestoreKeptRequest{}))
			v.soon("", v.warnings)
		}
		testmust.Succeed(t, v.n.Stop())
		testmust.Succeed(t, v.n.Start())
		v.soon("12 rejected", v.lost)
		v.soon("", v.warnings)
	})
}

// The last message does not double its entry.
func TestACrashForgetsNoLoss(t *testing.T) {
	testwait.Long(t)
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		home := v.n
		v.settle(5, adminv1.AckMode_ACK_MODE_REJECT)
		time.Sleep(3 * time.Second)
		v.settle(1, adminv1.AckMode_ACK_MODE_REJECT)
		time.Sleep(time.Second)
		home.Kill()
		v.n = c.Nodes[1]
		v.soon("6 rejected", v.lost) // without the node

		w := newVictim(t, c, v.n, "other", "classic", 2)
		w.purge()
		time.Sleep(5 * time.Millisecond)
		w.n.Kill()
		testmust.Succeed(t, c.StartAll(home, w.n))
		w.soon("2 purged", w.lost)
	})
}

// Another node's disk alarm keeps the shelf from ending.
func TestLeaveWaitsForKeptMessages(t *testing.T) {
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		home, full := v.n, c.Nodes[1]
		full.FillDisk(diskAlarmAt(t, full) - 1)
		v.soon("true", func() string { return fmt.Sprint(home.Broker().Undo().Bins().Short()) })
		must(v.ch.QueueDelete(v.name, false, false, false))
		if _, err := home.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}); status.Code(err) != codes.FailedPrecondition {
			t.Fatalf("leaving with the only copy: %v", err)
		}
		time.AfterFunc(10*time.Second, full.MendDisk)
		must(home.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}))
		v.n, v.ch = full, channelAt(c, full)
		v.soon("6 deleted", v.kept)
		must(v.restore(&adminv1.RestoreKeptRequest{}))
		v.expect(0, 1, 2, 3, 4, 5)
	})
}

func TestEraseWorksDuringADiskAlarm(t *testing.T) {
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		v.settle(2, adminv1.AckMode_ACK_MODE_REJECT)
		v.soon("2 rejected", v.kept)
		c.Nodes[1].FillDisk(diskAlarmAt(t, v.n) - 1e6)
		v.soon("true", func() string { return fmt.Sprint(v.n.Broker().Undo().Bins().Short()) })
		v.purge()
		if _, err := v.n.Admin().EraseKept(t.Context(), &adminv1.EraseKeptRequest{Vhost: "/", Name: v.name}); !strings.Contains(fmt.Sprint(err), "left out") {
			t.Errorf("got %v, want to hear of the waiting messages", err)
		}
		c.Nodes[1].MendDisk()
		v.soon("4 purged", v.kept)
	})
}
