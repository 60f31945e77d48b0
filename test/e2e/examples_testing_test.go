//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// TestBrokertestFromAnotherModule runs the Go example, and the package's own test of parallel
// brokers, outside the checkout. A workspace reuses the packages that are already compiled.
// It runs alone, because the compiler would starve the brokers of other tests.
func TestBrokertestFromAnotherModule(t *testing.T) {
	dir, checkout := t.TempDir(), prepared(filepath.Abs("../.."))
	testmust.Succeed(t, os.CopyFS(dir, os.DirFS("../../examples/testing")))
	own := strings.Replace(string(prepared(os.ReadFile("../../node/brokertest/broker_test.go"))), "package brokertest_test", "package orders", 1)
	testmust.Succeed(t, os.WriteFile(filepath.Join(dir, "broker_test.go"), []byte(own), 0o600))
	for _, args := range [][]string{
		{"mod", "edit", "-dropreplace", "github.com/brokerd/brokerd"},
		{"work", "init", ".", checkout},
		{"test", "-run", "TestOrderSurvivesRestart|TestTwentyAtOnce"},
	} {
		if out, err := run(t, 20*patience, nil, "go", append([]string{"-C", dir}, args...)...); err != nil {
			t.Fatalf("go %s: %v\n%s", args, err, out)
		}
	}
}

func TestPytestExample(t *testing.T) {
	t.Parallel()
	if out, err := run(t, patience, nil, debianPython(), "-c", "import pika, pytest"); err != nil {
		missing(t, "%v: %s", err, out)
	}
	env := []string{"PATH=" + filepath.Dir(executable) + string(os.PathListSeparator) + os.Getenv("PATH"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"}
	if out, err := run(t, 4*patience, env, debianPython(), "-B", "-m", "pytest", "-p", "no:cacheprovider", "../../examples/testing"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
