package node

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	m.Run()
}
