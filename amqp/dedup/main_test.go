package dedup

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestMain(m *testing.M) {
	flag.Parse()
	set := false
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == "rapid.checks" })
	if !set {
		_ = flag.Set("rapid.checks", "60")
	}
	goleak.VerifyTestMain(m)
}
