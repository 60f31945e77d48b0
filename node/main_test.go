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
