package pcre

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode"

	"github.com/dlclark/regexp2"
)

// Matcher is a compiled expression. Any number of goroutines may use it.
type Matcher interface {
	MatchString(name string) bool
	Match(name []byte) bool
}

// Compile compiles an expression. It also accepts syntax that only .NET has, which [Check] refuses,
// because earlier releases stored such expressions.
func Compile(expr string) (Matcher, error) {
	m, err := compile(expr)
	if err != nil {
		if b, other := newBacktracker(expr, expr); other == nil {
			return &staged{last: b}, nil
		}
	}
	return m, err
}

func compile(expr string) (Matcher, error) {
	if re, err := compileLinear(expr); err == nil {
		return re, nil
	}
	t, err := translate(expr)
	if err != nil {
		return nil, err
	}
	s := &staged{}
	for _, c := range append(t.conditions, condition{t.linear, true}) {
		re, err := compileLinear(c.expr)
		if err != nil { // regexp allows fewer repetitions than PCRE
			t.loose = true
			continue
		}
		s.stages = append(s.stages, stage{re, c.want})
	}
	hasEnd := strings.Contains(t.full, nameEnd.full)
	if !t.loose && !hasEnd {
		return s, nil
	}
	b, err := newBacktracker(expr, t.full)
	if err != nil {
		return nil, err
	}
	if t.loose {
		s.last = b
	}
	if hasEnd {
		s.newline = b
	}
	return s, nil
}

// Needed reports whether package regexp refuses an expression. Releases without this package cannot
// use it.
func Needed(expr string) bool {
	_, err := syntax.Parse(expr, syntax.Perl)
	return err != nil
}

// NeedsTranslation reports whether releases that gave expressions to regexp2 as they are refuse
// this one, or skip its POSIX classes.
func NeedsTranslation(expr string) bool {
	if !Needed(expr) {
		return false
	}
	_, err := regexp2.Compile(expr, regexp2.None)
	return err != nil || strings.Contains(expr, "[:") && strings.Contains(expr, ":]")
}

// ErrTooDear refuses an expression for which some names take too long.
var ErrTooDear = errors.New("it takes too long for some names, because repetitions are nested in repetitions")

// maxName is the length of the longest names in bytes.
const maxName = 255

// Check compiles an expression that is to be stored, and tries it with names that tend to cause
// much backtracking.
func Check(expr string) error {
	m, err := compile(expr)
	s, ok := m.(*staged)
	if !ok || s.last == nil {
		return err
	}
	const most = 16
	tried := make(map[rune]bool)
	for _, r := range expr + "a" {
		if tried[r] || len(tried) == most || !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '.' && r != '-' {
			continue
		}
		tried[r] = true
		name := strings.Repeat(string(r), maxName/len(string(r))-1) + "\x00"
		if !s.passes(name) {
			continue
		}
		if _, err := s.last.run(name); err != nil {
			return ErrTooDear
		}
	}
	return nil
}

// staged matches the names that pass all stages and the backtracker.
type staged struct {
	stages  []stage
	last    *backtracker // nil if the stages decide alone
	newline *backtracker // if set, it alone decides names with a final newline, see nameEnd
}

// stage is a compiled condition.
type stage struct {
	re   *regexp.Regexp
	want bool
}

func (s *staged) passes(name string) bool {
	for _, st := range s.stages {
		if st.re.MatchString(name) != st.want {
			return false
		}
	}
	return true
}

func (s *staged) MatchString(name string) bool {
	if s.newline != nil && strings.HasSuffix(name, "\n") {
		return s.newline.match(name)
	}
	return s.passes(name) && (s.last == nil || s.last.match(name))
}

func (s *staged) Match(name []byte) bool { return s.MatchString(string(name)) }
