package policy

import (
	"cmp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/internal/pcre"
)

// pattern is a compiled regular expression. Most patterns start with an anchored literal, which is
// compared first. Without that, matching 1,000 policies takes four times as long
// (BenchmarkForQueue).
type pattern struct {
	prefix string // every matching name starts with it
	whole  bool   // the prefix alone decides
	exact  bool   // the prefix is the only name that matches
	re     pcre.Matcher
	// parts are sets of literals. A matching name contains at least one from each set. table
	// indexes patterns by them if the prefix does not help.
	parts [][]string
}

func compilePattern(s string) (pattern, error) {
	re, err := pcre.Compile(s)
	if err != nil {
		return pattern{}, err
	}
	p := pattern{re: re}
	tree, err := syntax.Parse(s, syntax.Perl)
	if err != nil {
		return p, nil // one with lookahead, for instance
	}
	p.parts = partsOf(tree)
	parts := []*syntax.Regexp{tree}
	if tree.Op == syntax.OpConcat {
		parts = tree.Sub
	}
	if parts[0].Op == syntax.OpBeginText {
		parts = parts[1:]
		if len(parts) > 0 && parts[0].Op == syntax.OpLiteral && parts[0].Flags&syntax.FoldCase == 0 {
			// A replacement character in a pattern also matches bytes that are no UTF-8.
			if lit := string(parts[0].Rune); !strings.ContainsRune(lit, utf8.RuneError) {
				p.prefix, parts = lit, parts[1:]
			}
		}
	}
	p.exact = p.prefix != "" && len(parts) == 1 && parts[0].Op == syntax.OpEndText
	// A remainder that matches the empty string matches every name.
	p.whole = len(parts) == 0 || len(parts) == 1 && (parts[0].Op == syntax.OpStar || parts[0].Op == syntax.OpEmptyMatch)
	return p, nil
}

func (p *pattern) match(name string) bool {
	if p.exact {
		return name == p.prefix
	}
	return strings.HasPrefix(name, p.prefix) && (p.whole || p.re.MatchString(name))
}

// meets reports whether some name might match both patterns. It can return false positives.
func (p *pattern) meets(q *pattern) bool {
	switch {
	case p.exact:
		return q.match(p.prefix)
	case q.exact:
		return p.match(q.prefix)
	}
	return strings.HasPrefix(p.prefix, q.prefix) || strings.HasPrefix(q.prefix, p.prefix)
}

// maxAlternatives is how many strings a set of parts may have. More are no help in finding a
// pattern.
const maxAlternatives = 16

// partsOf computes pattern.parts for re.
func partsOf(re *syntax.Regexp) (sets [][]string) {
	switch re.Op {
	case syntax.OpLiteral:
		if lit := string(re.Rune); re.Flags&syntax.FoldCase == 0 && !strings.ContainsRune(lit, utf8.RuneError) {
			return [][]string{{lit}}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return partsOf(re.Sub[0])
	case syntax.OpRepeat:
		if re.Min > 0 {
			return partsOf(re.Sub[0])
		}
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			sets = append(sets, partsOf(sub)...)
		}
	case syntax.OpAlternate:
		var either []string
		for _, sub := range re.Sub {
			of := partsOf(sub)
			if len(of) == 0 {
				return nil
			}
			either = append(either, slices.MaxFunc(of, func(a, b []string) int { return cmp.Compare(shortest(a), shortest(b)) })...)
		}
		if len(either) <= maxAlternatives {
			return [][]string{either}
		}
	}
	return sets
}

// shortest is the length of the shortest string of a set.
func shortest(set []string) int {
	n := len(set[0])
	for _, s := range set {
		n = min(n, len(s))
	}
	return n
}
