package node

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.OverlapBy(12)
	meta.UseCheapHashes()
	testdir.PreferMemory()
	// Dozens of nodes share this process. With few threads, a busy machine would give it so little
	// CPU time that their leaders lose their leases.
	runtime.GOMAXPROCS(max(8, runtime.GOMAXPROCS(0)))
	debug.SetGCPercent(200)
	m.Run()
}

// rounds returns n, or a quarter of it with -short.
func rounds(n int) int {
	if testing.Short() {
		return n / 4
	}
	return n
}
