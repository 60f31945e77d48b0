package pcre

import (
	"errors"
	"strings"
	"testing"
)

func TestMatch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		expr     string
		yes, no  []string
		needsOwn bool
	}{
		{`^(?!amq\.).*`, []string{"orders", "", "xamq."}, []string{"amq.gen-1"}, true},
		{`^(?!amq\.|celery).+`, []string{"orders"}, []string{"amq.x", "celeryev.1", ""}, true},
		{`^(?!.*\.(dlq|retry)$).*`, []string{"orders", "orders.dlq.x"}, []string{"orders.dlq", "a.retry"}, true},
		{`^((?!foo).)*$`, []string{"bar", ""}, []string{"a foo b"}, true},
		{`(?<!^dead)\.letters$`, []string{"my.letters"}, []string{"dead.letters"}, true},
		{`^(a+)-\1$`, []string{"aa-aa"}, []string{"aa-a"}, true},
		{`^orders(?=\.eu)`, []string{"orders.eu"}, []string{"orders.us"}, true},
		{`^orders`, []string{"orders.eu"}, []string{"my orders"}, false},
		{``, []string{"", "x"}, nil, false},
	} {
		if err := Check(c.expr); err != nil {
			t.Errorf("%s: %v", c.expr, err)
			continue
		}
		m, err := Compile(c.expr)
		if err != nil || Needed(c.expr) != c.needsOwn {
			t.Errorf("%s: %v, needed: %v", c.expr, err, Needed(c.expr))
			continue
		}
		for _, name := range c.yes {
			if !m.MatchString(name) || !m.Match([]byte(name)) {
				t.Errorf("%s does not match %q", c.expr, name)
			}
		}
		for _, name := range c.no {
			if m.MatchString(name) || m.Match([]byte(name)) {
				t.Errorf("%s matches %q", c.expr, name)
			}
		}
	}
	if err := Check("("); err == nil || !strings.Contains(err.Error(), "missing closing") {
		t.Errorf("no expression: %v", err)
	}
}

func mustCompile(t *testing.T, expr string) Matcher {
	t.Helper()
	m, err := Compile(expr)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// dialect has expressions with a name that PCRE matches and one that it does not.
var dialect = [][3]string{
	{`^(?!tmp)[[:lower:]]+$`, "jobs", "Jobs"},
	{`^(?!tmp)[^[:digit:][:^ascii:]]+$`, "a-b", "a1"},
	{`^(?!tmp)\w+$`, "a_1", "яма"},
	{`^(?!tmp)[]a\-c-]+$`, "]-c", "b"},
	{`^(?!tmp)[a-c-[b]]$`, "b]", "a"},
	{`^(?P<site>\w+)\.(?P=site)$`, "eu.eu", "eu.us"},
	{`^(?<x>a)(b)\1\2$`, "abab", "abba"},
	{`^(?'x'a)(b)\k{x}\g{-1}\g1$`, "ababa", "ababb"},
	{`^(?|(a)|(b))(c)\1\2$`, "bcbc", "bcac"},
	{`^(?:\1b|(a))+$`, "aab", "ab"},
	{`(?i)^(a)\1(?-i)b`, "aAb", "aAB"},
	{`^\d++1?x$`, "11x", "x"},
	{`^a*+[ab]$`, "aab", "aaa"},
	{`^(ab)?+a`, "aba", "ab"},
	{`^a{1,2}+a$`, "aaa", "aa"},
	{`(?U)^(?>a+)a$`, "aa", "aaa"},
	{`^(?!tmp)\Qa.(\E+$`, "a.((", "ab("},
	{"(?x) ^ a \\  b + # comment\n $", "a bb", "abb"},
	{`^a(?#why)+\Z`, "aa", "ab"},
	{`^a\h\H\R\N\Kb`, "a x\r\nyb", "a  \nyb"},
	{`^\e\cA\o{101}\101\x9\_`, "\x1b\x01AA\t_", "e"},
	{`^(<)?a(?(1)>)$`, "<a>", "<a"},
	{`(?s)^(?(?=a).b|c)$`, "ab", "cb"},
	{`[[:<:]]eu[[:>:]]`, "a.eu.b", "euro"},
	{`(*UTF8)^\p{Lu}++$`, "É", "é"},
	{`^(?!.*\.secret$)`, "a.secret\n\n", "a.secret\n"},
	{`^a(?<!a\Z)`, "ab\n", "a\n"},
	{`^(?!a\z)a$`, "a\n", "a"},
	{`^a{2,2000}$`, "aa", "a"},
	{`^(?!a)b|a$`, "a", "ab"},
	{`^a?(?!b).$`, "a", "ab"},
}

func TestDialect(t *testing.T) {
	t.Parallel()
	for _, c := range dialect {
		if err := Check(c[0]); err != nil {
			t.Error(err)
		} else if m := mustCompile(t, c[0]); !m.MatchString(c[1]) || m.MatchString(c[2]) {
			t.Errorf("%s: want a match for %q and none for %q", c[0], c[1], c[2])
		}
	}
	for expr, want := range map[string]string{
		`(a(?1)?)`: "not supported", `a(*SKIP)b`: "not supported", `(a)\2`: "does not exist",
		`(?!a)[[:letter:]]`: "invalid character class", `a+++`: "missing argument", `a{3,2}`: "repeat count",
		`a)`: "unexpected )", `[a`: "missing closing ]", `a\`: "trailing backslash", `\y`: "invalid escape",
		strings.Repeat("(?=", 300): "nests too deeply", `\h` + strings.Repeat(`\pL`, 200): "too large",
	} {
		if err := Check(expr); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %.80v, want %q", expr, err, want)
		}
	}
}

func TestEarlierReleases(t *testing.T) {
	t.Parallel()
	if stored := `^(?<o>a)(?<-o>b)$`; Check(stored) == nil || !mustCompile(t, stored).MatchString("ab") {
		t.Error("the syntax of .NET must be refused when it is new, and work when it is stored")
	}
	for expr, want := range map[string]bool{`[[:alpha:]]`: false, `^(?!a)`: false, `(?!a)[[:alpha:]]`: true, `a++`: true} {
		if got := NeedsTranslation(expr); got != want {
			t.Errorf("NeedsTranslation(%s) = %v", expr, got)
		}
	}
}

// TestNoBacktracking uses a name on which a backtracking engine would run out of time.
func TestNoBacktracking(t *testing.T) {
	t.Parallel()
	name := "jobs." + strings.Repeat("a", 200) + "-7"
	for expr, want := range map[string]bool{
		`^jobs\.(?!old)(\w+\.?)+$`:          false,
		`^jobs\.(?!old)((\w+\.?)+|.*-\d+)$`: true,
		`^(?!(\w+\.?)+$)`:                   true,
		`^(\w+\.?)+(?<!old)$`:               false,
	} {
		s := mustCompile(t, expr).(*staged)
		if got := s.MatchString(name); got != want || s.last != nil && len(s.last.slow) > 0 {
			t.Errorf("%s: got %v, want %v without a timeout", expr, got, want)
		}
	}
}

func TestTimeoutAffectsOneName(t *testing.T) {
	t.Parallel()
	const expr = `^(a+)+\1$`
	if err := Check(expr); !errors.Is(err, ErrTooDear) {
		t.Errorf("Check: got %v, want %v", err, ErrTooDear)
	}
	s, slow := mustCompile(t, expr).(*staged), strings.Repeat("a", 200)+"!"
	if s.MatchString(slow) || !s.MatchString("aa") {
		t.Error("want no match for the slow name, and a match for the next one")
	}
	first := s.last.slow[slow]
	if s.MatchString(slow) || first.IsZero() || !s.last.slow[slow].Equal(first) {
		t.Error("the slow name was tried again at once")
	}
}

// FuzzTranslate checks that regexp2 accepts every translation.
func FuzzTranslate(f *testing.F) {
	for _, c := range dialect {
		f.Add(c[0])
	}
	f.Fuzz(func(t *testing.T, expr string) {
		if tr, err := translate(expr); err == nil {
			if _, err := newBacktracker(expr, tr.full); err != nil {
				t.Errorf("%q: %v", expr, err)
			}
		}
	})
}
