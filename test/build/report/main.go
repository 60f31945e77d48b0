// Command report reads the output of "go test -json" for .ci/run. It prints the output of the tests
// that failed, the result of each package, and its slowest tests.
//
//	go test -json ./... | report
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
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
	packages := map[string]tests{}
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
	}
	for _, all := range packages { // go test was ended
		all.print()
	}
}

func (all tests) note(e event) *test {
	t := all[e.Test]
	if t == nil {
		t = &test{name: e.Test}
		all[e.Test] = t
	}
	heading := strings.HasPrefix(strings.TrimSpace(e.Output), "--- FAIL: "+e.Test+" (") // print has its own
	if !heading && !strings.HasPrefix(e.Output, "=== ") {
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
		fmt.Printf("--- FAIL: %s (%.0f s)\n%s", t.name, t.seconds, t.output.String())
	}
	fmt.Print(all[""].output.String())
	list := slices.SortedFunc(maps.Values(all), func(a, b *test) int { return cmp.Compare(b.seconds, a.seconds) })
	list = slices.DeleteFunc(list, func(t *test) bool { return t.name == "" || t.seconds < slow })
	for _, t := range list[:min(len(list), slowest)] {
		fmt.Printf("%8.0f s  %s\n", t.seconds, t.name)
	}
}
