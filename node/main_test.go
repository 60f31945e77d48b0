package node_test

import (
	"runtime/debug"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.OverlapBy(4)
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
