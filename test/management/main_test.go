package management

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	// Badger's table cache has a goroutine for the life of the process, and regexp2 a clock that
	// goes on for a second after a match.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/golang/glog.(*fileSink).flushDaemon"),
		goleak.IgnoreAnyFunction("github.com/dlclark/regexp2.runClock"))
}
