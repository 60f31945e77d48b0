package admin

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestNameFilter compares expressions that are only looked for as text with package regexp.
func TestNameFilter(t *testing.T) {
	names := []string{"", "orders", "Orders.EU", "rdersOrder", "o.*", "\u212Aelvin", "\xff orders", "ordeorders", strings.Repeat("o", 255)}
	for _, expr := range []string{"(?i)orders", "(?i)\\.eu", "(?i)o\\.\\*", "(?i)kelvin", "(?i)o", "orders", "^o", "(?i)ORDERS$", "(?i)"} {
		f, err := newFilter("", expr)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if got, want := f.match(name), regexp.MustCompile(expr).MatchString(name); got != want {
				t.Errorf("%s matches %q: %v, want %v", expr, name, got, want)
			}
		}
	}
	if f, _ := newFilter("or", "s$"); !f.match("orders") || f.match("yours") || f.all() {
		t.Error("a prefix and an expression together")
	}
}

// TestNameFilterEnds has the time for an expression run out.
func TestNameFilterEnds(t *testing.T) {
	f, err := newFilter("", "^a+$")
	if err != nil {
		t.Fatal(err)
	}
	if !f.match("aaa") || f.err != nil {
		t.Fatalf("the first name: %v", f.err)
	}
	f.until = time.Now().Add(-time.Second)
	for range regexLooks {
		f.match("aaa")
	}
	if f.err == nil || f.match("aaa") {
		t.Errorf("after the time: %v", f.err)
	}
}
