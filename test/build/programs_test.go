package build

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// listPrograms returns what the test program of each package links. A package that Go compiles again
// for that program is written as "path [program]".
var listPrograms = sync.OnceValues(func() (map[string][]string, error) {
	const format = `{{if eq .Name "main"}}{{.ImportPath}},{{join .Deps ","}}{{end}}`
	// A pattern with the module's path would make Go download the go.mod files of all dependencies.
	out, err := exec.Command("go", "list", "-test", "-f", format, "../../...").Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	programs := make(map[string][]string)
	for line := range strings.SplitSeq(strings.ReplaceAll(string(out), modulePath, ""), "\n") {
		if pkg, linked, ok := strings.Cut(line, ".test,"); ok {
			programs[pkg] = strings.Split(linked, ",")
		}
	}
	return programs, nil
})

// programsWith returns the test programs that link a package. There must be one.
func programsWith(t *testing.T, pkg string) map[string][]string {
	t.Helper()
	all, err := listPrograms()
	if err != nil {
		t.Fatal(err)
	}
	found := make(map[string][]string)
	for program, linked := range all {
		if contains(program, linked, pkg) {
			found[program] = linked
		}
	}
	if len(found) == 0 {
		t.Fatalf("no test program links %s", pkg)
	}
	return found
}

func contains(program string, linked []string, pkg string) bool {
	return slices.Contains(linked, pkg) || slices.Contains(linked, pkg+" ["+program+".test]")
}

// TestInvariantsAreChecked requires that every test program with invariant checks turns them on.
func TestInvariantsAreChecked(t *testing.T) {
	t.Parallel()
	for program, linked := range programsWith(t, "internal/invariant") {
		if program != "internal/invariant" && !contains(program, linked, "test/kit/testchecks") {
			t.Errorf("the tests of %s do not import test/kit/testchecks", program)
		}
	}
}

func TestRapidIsSeeded(t *testing.T) {
	t.Parallel()
	for program, linked := range programsWith(t, "pgregory.net/rapid") {
		if !contains(program, linked, "test/kit/testwait") {
			t.Errorf("the tests of %s do not import test/kit/testwait, which seeds rapid", program)
		}
	}
}

// Linking the whole node takes seconds, in each run of the tests.
func TestFewProgramsLinkTheNode(t *testing.T) {
	t.Parallel()
	allowed := []string{
		"cmd/brokerctl", "cmd/brokerd", "node", "node/brokertest", "test/conformance",
		"test/failover", "test/kit/testcluster", "test/management", "test/protocols", "test/rights", "test/simulation",
	}
	for program := range programsWith(t, "node") {
		if !slices.Contains(allowed, program) {
			t.Errorf("the tests of %s link the whole node; move those that need it to one of %v", program, allowed)
		}
	}
}

// If a package has internal tests, Go compiles again all that its external tests import and that
// imports the package.
func TestNothingIsCompiledAgainForOthers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	// These tests need both the internals of their package and a small package above it.
	allowed := map[string]string{
		"frontend":      "frontend/amqp091",
		"node":          "test/kit/testcluster",
		"store/journal": "store/journal/disktest",
	}
	for program, linked := range programsWith(t, "testing") {
		for _, name := range linked {
			pkg, _, again := strings.Cut(name, " [")
			if again && strings.TrimSuffix(pkg, "_test") != program && pkg != allowed[program] {
				t.Errorf("%s is compiled again for the tests of %s; move those that import it below test/", pkg, program)
			}
		}
	}
}
