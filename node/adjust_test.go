package node_test

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestAdjustedLimitAppliesAtOnce(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 1).Nodes[0].Node()
		for _, limit := range []string{"1000000GiB", "configured"} {
			testmust.Succeed(t, n.Adjust(map[string]string{"store.min_free": limit}))
			if got, want := n.Broker().Cluster().DiskAlarm(), limit != "configured"; got != want {
				t.Errorf("with store.min_free %s the alarm is %v, want %v", limit, got, want)
			}
		}
	})
}
