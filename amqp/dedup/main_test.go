package dedup

import (
	"testing"

	"go.uber.org/goleak"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.RapidChecks(60)
	goleak.VerifyTestMain(m)
}
