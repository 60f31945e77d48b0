package pcre

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"testing"
)

func listOf(format string, n int) string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf(format, i*7919%100_003)
	}
	return strings.Join(names, "|")
}

func TestCheckCost(t *testing.T) {
	for _, c := range []struct {
		expr string
		use  Use
		want string
	}{
		{`^(?!amq\.).*`, ForMessages, ""},
		{`(?i)^[\pL\d_-]{1,255}\.[a-z]{1,255}$`, ForMessages, ""},
		{`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`, ForMessages, ""},
		{listOf("%d.orders", 300), ForMessages, ""},
		{listOf("%d.orders", 1500), ForNames, ""},
		{listOf("^%d.orders$", 3000), ForNames, ""},
		{"^(" + listOf("%d.orders", 5000) + ")$", ForNames, ""},
		{"(", ForNames, ""},
		{strings.Repeat("a{1000}", 3000), ForNames, "instructions"},
		{strings.Repeat("a{1000}", 4000), ForNames, "instructions"}, // too large for package regexp
		{"^(?=" + strings.Repeat("a{1000}", 200) + ")", ForNames, "instructions"},
		{"((a?){60000}){60000}", ForNames, "instructions"},
		{"(?(?=((a?){60000}){60000})b)", ForNames, "instructions"},
		{strings.Repeat("(.?){1000}", 10), ForNames, "steps"},
		{"(.?){1000}", ForMessages, "steps"},
		{strings.Repeat(`\pL`, 20_000), ForNames, "classes"},
		{"(?i)" + strings.Repeat(`[B-\x{1e900}]`, 5000), ForNames, "classes"},
	} {
		err := CheckCost(c.expr, c.use)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%.40s (%d bytes): got %v, want %q", c.expr, len(c.expr), err, c.want)
		}
	}
}

func TestCostCountsInstructions(t *testing.T) {
	for _, expr := range []string{`^a{100}$`, `(ab|cd|e*){3,50}`, `((a+b?){9}\b){9,}`, `(x{0}y){70}`, listOf("%d", 100)} {
		tree, err := syntax.Parse(expr, syntax.Perl)
		if err != nil {
			t.Fatal(err)
		}
		program, err := syntax.Compile(tree.Simplify())
		if got, want := costOf(expr).instructions, len(program.Inst); err != nil || got < want*9/10 || got > want*11/10 {
			t.Errorf("%.40s: counted %d instructions of %d, %v", expr, got, want, err)
		}
	}
}

func TestMatchesWithoutTables(t *testing.T) {
	for _, expr := range []string{`^\pL{2,20}$`, `^\pL{20}|1$`, `(?i)^A\pL{1,20}\Q1`, `|\pL{20}`} {
		re, err := compileLinear(expr)
		if err != nil || re.String() == expr {
			t.Fatalf("%s compiles to %v, %v", expr, re, err)
		}
		for _, name := range []string{"", "a", "ab", "ab1", "1ab"} {
			if got := re.MatchString(name); got != regexp.MustCompile(expr).MatchString(name) {
				t.Errorf("%s matches %q: %v", expr, name, got)
			}
		}
	}
}
