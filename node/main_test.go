package node

import (
	"testing"

	"github.com/brokerd/brokerd/internal/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	m.Run()
}
