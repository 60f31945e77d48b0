package testcluster

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// Run is [testbubble.Run] for clusters.
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	testbubble.Run(t, func(t *testing.T) {
		memnet.Current().KeepAlive(clusterPort, 5*time.Second) // as cluster/network sets up its sockets
		f(t)
	})
}
