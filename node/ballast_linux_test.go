package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestBallastWaitsForTheUpgrade(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	n := testcluster.StartOne(t, testcluster.UpgradedFrom(t, meta.Release07))
	dir := orPanic(filepath.EvalSymlinks(MessagesDir(n.Config.DataDir)))
	holdsBallast := func() bool {
		return slices.ContainsFunc(orPanic(filepath.Glob("/proc/self/fd/*")), func(fd string) bool {
			name, _ := os.Readlink(fd) // other tests close files meanwhile
			return name == filepath.Join(dir, "ballast (deleted)")
		})
	}
	time.Sleep(2 * time.Second) // the node looks each second
	if holdsBallast() {
		t.Error("the node takes space that the last release left to messages")
	}
	testmust.Succeed(t, n.FinishUpgrade(false))
	testwait.Until(t, "the ballast", holdsBallast)
}
