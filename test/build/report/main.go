// Command report reads the output of "go test -json" for .ci/run. It prints the output of the tests
// that failed, the result of each package, and its slowest tests.
//
//	go test -json ./... | report FILE
//
// If tests failed, and each only timed out, it writes them to FILE as lines of "package test".
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	// timeOut matches the first line of a message only, because further lines are a broker's log.
	timeOut = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: .*(waited .* in vain|the process runs: true|no connections to .* after|` +
		`still runs after|deadline exceeded|i/o timeout)|TimeoutError|Timeout \d+ms exceeded`)
	bug   = regexp.MustCompile(`(?m)^ *(panic: |fatal error: |WARNING: DATA RACE)|has reported an internal error`)
	ended = regexp.MustCompile(`(?m)^FAIL$`)
)

// slowest is how many tests of a package are listed, of those that take slow seconds or more.
const slowest, slow = 8, 30

type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// test is a test or a part of one. The one without a name stands for the package.
type test struct {
	name    string
	output  strings.Builder
	result  string // empty until it has ended
	seconds float64
}

// tests are those of one package, by name.
type tests map[string]*test

func main() {
	packages, late, final := map[string]tests{}, "", false
	for lines := bufio.NewReader(os.Stdin); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e.Output = string(line)
		}
		if e.Package == "" { // from the compiler
			fmt.Print(e.Output)
			continue
		}
		if packages[e.Package] == nil {
			packages[e.Package] = tests{}
		}
		all := packages[e.Package]
		if t := all.note(e); t.name != "" || t.result == "" {
			continue
		}
		all.print()
		delete(packages, e.Package)
		if e.Action == "fail" {
			names := all.timedOut()
			final = final || len(names) == 0
			for _, name := range names {
				late += e.Package + " " + name + "\n"
			}
		}
	}
	for _, all := range packages { // go test was ended
		all.print()
		final = true
	}
	if !final {
		if err := os.WriteFile(os.Args[1], []byte(late), 0o600); err != nil {
			log.Fatal(err)
		}
	}
}

func (all tests) note(e event) *test {
	t := all[e.Test]
	if t == nil {
		t = &test{name: e.Test}
		all[e.Test] = t
	}
	if !strings.HasPrefix(e.Output, "=== ") {
		t.output.WriteString(e.Output)
	}
	if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
		t.result, t.seconds = e.Action, e.Elapsed
	}
	return t
}

// failed returns the tests that have failed or never ended, by name.
func (all tests) failed() (list []*test) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if t := all[name]; name != "" && (t.result == "fail" || t.result == "") {
			list = append(list, t)
		}
	}
	return list
}

func (all tests) print() {
	for _, t := range all.failed() {
		messages, _, _ := strings.Cut(t.output.String(), "--- FAIL: "+t.name+" (")
		fmt.Printf("--- FAIL: %s (%.0f s)\n%s", t.name, t.seconds, messages)
	}
	fmt.Print(all[""].output.String())
	list := slices.SortedFunc(maps.Values(all), func(a, b *test) int { return cmp.Compare(b.seconds, a.seconds) })
	list = slices.DeleteFunc(list, func(t *test) bool { return t.name == "" || t.seconds < slow })
	for _, t := range list[:min(len(list), slowest)] {
		fmt.Printf("%8.0f s  %s\n", t.seconds, t.name)
	}
}

// timedOut returns the top-level tests that have failed. It returns none unless each failure is a
// time-out, the test program ran to its end, and nothing reports a bug.
func (all tests) timedOut() (names []string) {
	for _, t := range all {
		if t.result == "" || bug.MatchString(t.output.String()) {
			return nil
		}
	}
	failed := all.failed()
	for _, t := range failed {
		inPart := slices.ContainsFunc(failed, func(part *test) bool { return strings.HasPrefix(part.name, t.name+"/") })
		if !inPart && !timeOut.MatchString(t.output.String()) {
			return nil
		}
		if !strings.Contains(t.name, "/") {
			names = append(names, t.name)
		}
	}
	if !ended.MatchString(all[""].output.String()) {
		return nil
	}
	return names
}
