package node_test

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/store/volume"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestBallastWaitsForTheUpgrade(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	n := testcluster.StartOne(t, testcluster.UpgradedFrom(t, meta.Release07))
	holdsBallast := func() bool { return volume.BallastOf(MessagesDir(n.Config.DataDir)).Size() > 0 }
	time.Sleep(2 * time.Second) // the node looks each second
	if holdsBallast() {
		t.Error("the node takes space that the last release left to messages")
	}
	testmust.Succeed(t, n.FinishUpgrade(false))
	testwait.Until(t, "the ballast", holdsBallast)
}
