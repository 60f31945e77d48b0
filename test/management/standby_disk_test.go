package management

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s *site) trySwitchover() error {
	return errorOf(s.pair.SwitchOver(s.ctx, &adminv1.SwitchOverRequest{}))
}

func (s *site) mentions(got any, want string) {
	s.t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		s.t.Errorf("got %v, want %q in it", got, want)
	}
}

func TestSwitchoverNeedsRoomOnAMajority(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, size), startSite(t, 1)
				b.follow(a)
				for _, n := range a.Nodes[:size/2+1] {
					n.FillDisk(0)
				}
				err := b.trySwitchover()
				b.refused("the switchover", codes.FailedPrecondition, err)
				b.mentions(err, "the disk is full on node")
				a.equal("role", a.status().GetRole(), primary)
				a.Nodes[0].FillDisk(2 << 20)
				b.takeOver(a)
			})
		})
	}
}

// The simulated metadata ignores a full disk, so a hanging one stands in for its failed writes.
func TestStuckPrimaryNamesItsDisk(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.Nodes[0].FillDisk(10 << 20)
		testwait.Until(t, "the disk alarm", a.Nodes[0].Broker().Cluster().DiskAlarm)
		done := b.beginSwitchover(a, meta.Yielding)
		a.Nodes[0].HangDisk()
		defer a.Nodes[0].MendDisk()
		b.refused("the switchover", codes.Aborted, <-done)
		a.await("the cause and the remedy", func(st *adminv1.Standby) bool {
			return strings.Contains(st.GetError(), "low on disk") && strings.Contains(st.GetRemedy(), "free disk space")
		})
	})
}

// A standby that cannot store that it gives up its instant must keep the messages of that instant.
func TestStuckStandbyKeepsItsInstantTrue(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		b.Nodes[0].FillDisk(0)
		b.Nodes[0].HangDisk()
		time.Sleep(5 * time.Second)
		a.expect("q", "old")
		a.put("q", "new")
		time.Sleep(2 * time.Minute)
		b.equal("it has an instant", b.status().GetCompleteUntil() != nil, true)
		between(a, b, (*testnet.Proxy).Cut)
		b.Nodes[0].MendDisk()
		b.stopAndStart()
		b.promote()
		b.expect("q", "old")
	})
}

func TestStuckStandbyNamesItsDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, b := startPair(t)
		b.Nodes[0].FillDisk(0)
		testwait.Until(t, "the disk alarm", b.Nodes[0].Broker().Cluster().DiskAlarm)
		b.Nodes[0].HangDisk()
		defer b.Nodes[0].MendDisk()
		b.mentions(b.trySwitchover(), "low on disk")
		b.mentions(errorOf(b.pair.PromoteStandby(b.ctx, &adminv1.PromoteStandbyRequest{Force: true})), "low on disk")
	})
}
