package node_test

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.OverlapBy(4)
	m.Run()
}
