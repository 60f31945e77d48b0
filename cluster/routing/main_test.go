package routing

import (
	"testing"

	"go.uber.org/goleak"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// raceEnabled says that the race detector is on.
var raceEnabled bool

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
