package pcre

import (
	"cmp"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
)

// Bounds of a translation. The first two are those of PCRE.
const (
	maxNesting    = 250
	maxRepeat     = 65535
	maxTranslated = 1 << 20 // bytes of all character sets
)

const (
	errUnsupported syntax.ErrorCode = "recursion, subroutine calls and backtracking verbs are not supported"
	errNoGroup     syntax.ErrorCode = "reference to a group that does not exist"
)

// piece is a translated part of an expression.
type piece struct {
	full   string     // for regexp2
	linear string     // for regexp; matches at least what full matches
	loose  bool       // linear may match more than full
	fixed  bool       // always matches the same number of characters
	ahead  *condition // set for a lookahead whose content regexp can decide
	// repeats counts the iterations that its quantifiers demand, up to countedInstructions each.
	repeats int
}

// both returns a piece that is written alike for both libraries.
func both(text string) piece { return piece{full: text, linear: text, fixed: true} }

// condition is an expression for regexp that must match, or must not.
type condition struct {
	expr string
	want bool
}

// translation is a translated expression. Unless it is loose, linear and the conditions together
// match exactly what full matches.
type translation struct {
	piece
	conditions []condition
}

// translator reads PCRE. After the first error it has nothing left to read.
type translator struct {
	expr, rest string
	err        error
	flags      string // the letters of the options in effect
	quoted     bool   // between \Q and \E
	depth      int
	size       int            // counts against maxTranslated
	group      int            // number of the last capturing group
	groups     map[string]int // by name and by number
	complete   bool           // groups has those further right as well
}

var utfOption = regexp.MustCompile(`^\(\*UTF8?\)`)

func translate(expr string) (translation, error) {
	var branches [][]piece
	groups := make(map[string]int)
	for _, complete := range []bool{false, true} { // a reference may stand before its group
		t := translator{expr: expr, rest: expr, groups: groups, complete: complete}
		t.scan(utfOption)
		if branches = t.branches(false); t.rest != "" {
			t.fail(syntax.ErrUnexpectedParen)
		}
		if t.err != nil {
			return translation{}, t.err
		}
	}
	conditions := hoist(branches)
	return translation{join(branches), conditions}, nil
}

// hoist turns the lookaheads at a fixed distance from the start of the name into conditions, and
// marks them as no longer loose: ^a(?!b)c matches if ^ac does and ^ab does not.
func hoist(branches [][]piece) (conditions []condition) {
	if len(branches) > 1 || len(branches[0]) == 0 || branches[0][0].linear != `\A` {
		return nil
	}
	const most = 64 // each repeats the prefix
	var prefix strings.Builder
	for i, p := range branches[0] {
		if !p.fixed || len(conditions) == most || prefix.Len() > 16*maxName {
			break
		}
		if p.ahead != nil {
			conditions = append(conditions, condition{prefix.String() + p.ahead.expr, p.ahead.want})
			branches[0][i].loose = false
		}
		prefix.WriteString(p.linear)
	}
	return conditions
}

// join makes one piece of alternatives, without parentheses around it.
func join(branches [][]piece) piece {
	var full, linear strings.Builder
	loose, repeats := false, 0
	for i, branch := range branches {
		if i > 0 {
			full.WriteByte('|')
			linear.WriteByte('|')
		}
		for _, p := range branch {
			full.WriteString(p.full)
			linear.WriteString(p.linear)
			loose = loose || p.loose
			repeats += p.repeats
		}
	}
	return piece{full: full.String(), linear: linear.String(), loose: loose, repeats: repeats}
}

func (t *translator) fail(code syntax.ErrorCode) piece {
	if t.err == nil {
		t.err = &syntax.Error{Code: code, Expr: t.expr}
	}
	t.rest = ""
	return piece{}
}

// take consumes prefix if it is next.
func (t *translator) take(prefix string) (ok bool) {
	t.rest, ok = strings.CutPrefix(t.rest, prefix)
	return ok
}

// scan consumes what the anchored re matches and returns its submatches, or nil.
func (t *translator) scan(re *regexp.Regexp) []string {
	m := re.FindStringSubmatch(t.rest)
	if m != nil {
		t.rest = t.rest[len(m[0]):]
	}
	return m
}

func (t *translator) has(flag rune) bool { return strings.ContainsRune(t.flags, flag) }

var (
	comment = regexp.MustCompile(`^\(\?#[^)]*\)`)
	layout  = regexp.MustCompile(`^(?:[\t-\r ]+|#.*)`)
)

// more skips what has no meaning and reports whether anything follows.
func (t *translator) more() bool {
	for t.quoting() || !t.quoted && (t.scan(comment) != nil || t.has('x') && t.scan(layout) != nil) {
	}
	return t.rest != ""
}

// quoting consumes \Q or \E if one is next.
func (t *translator) quoting() bool {
	switch {
	case t.take(`\E`):
		t.quoted = false
	case !t.quoted && t.take(`\Q`):
		t.quoted = true
	default:
		return false
	}
	return true
}

var (
	options     = regexp.MustCompile(`^\(\?(\^?)([imnsxU]*)(?:-([imnsxU]*))?\)`)
	optionGroup = regexp.MustCompile(`^\?(\^?)([imnsxU]*)(?:-([imnsxU]*))?:`)
)

// setOptions applies a match of options or optionGroup, and reports whether there was one.
func (t *translator) setOptions(m []string) bool {
	if m == nil {
		return false
	}
	t.flags = strings.Map(func(f rune) rune {
		kept := t.has(f) && (m[1] == "" || f == 'U')
		if (kept || strings.ContainsRune(m[2], f)) && !strings.ContainsRune(m[3], f) {
			return f
		}
		return -1
	}, "imnsxU")
	return true
}

// branches reads alternatives up to a closing parenthesis. With reset all of them number their
// groups from the same start.
func (t *translator) branches(reset bool) [][]piece {
	all := [][]piece{nil}
	first, last := t.group, t.group
	for t.more() && (t.quoted || t.rest[0] != ')') {
		switch {
		case !t.quoted && t.take("|"):
			all = append(all, nil)
			if reset {
				last, t.group = max(last, t.group), first
			}
		case !t.quoted && t.setOptions(t.scan(options)):
		default:
			all[len(all)-1] = append(all[len(all)-1], t.repeated(t.atom()))
		}
	}
	t.group = max(last, t.group)
	return all
}

var quantifier = regexp.MustCompile(`^([*+?]|\{(\d+)(?:,(\d*))?\})([?+]?)`)

// repeated applies the quantifier that follows p, if any.
func (t *translator) repeated(p piece) piece {
	if !t.more() || t.quoted {
		return p
	}
	m := t.scan(quantifier)
	if m == nil {
		return p
	}
	count, repeats := m[1], p.repeats
	if m[2] != "" {
		least, _ := strconv.Atoi(m[2]) // the largest int if it is out of range
		most, _ := strconv.Atoi(cmp.Or(m[3], m[2]))
		if least > most || most > maxRepeat {
			return t.fail(syntax.ErrInvalidRepeatSize)
		}
		repeats = min((repeats+1)*max(least, 1), countedInstructions)
		if count = fmt.Sprintf("{%d,%d}", least, most); strings.HasSuffix(m[1], ",}") {
			count = fmt.Sprintf("{%d,}", least)
		}
	}
	r := piece{full: "(?:" + p.full + ")" + count, linear: "(?:" + p.linear + ")" + count, loose: p.loose, repeats: repeats}
	if m[4] == "+" {
		r.full, r.loose = "(?>"+r.full+")", true
	} else if (m[4] == "?") != t.has('U') {
		r.full += "?"
	}
	return r
}

var (
	backReference = regexp.MustCompile(`^(?:\(\?P=(\w+)\)|\\k<(\w+)>|\\k'(\w+)'|\\[gk]\{(-?\w+)\}|\\g(-?\d+))`)
	numberEscape  = regexp.MustCompile(`^\\([1-9]\d*)`)
	unsupported   = regexp.MustCompile(`^(?:\(\?(?:[R&]|P>|[-+]?\d|\(DEFINE\))|\(\*[A-Z:]|\\g[<'])`)
)

// atom reads what a quantifier can follow.
func (t *translator) atom() piece {
	if t.quoted {
		return t.set(t.member())
	}
	for text, p := range symbols {
		if t.take(text) {
			return p
		}
	}
	if m := t.scan(backReference); m != nil {
		return t.reference(cmp.Or(m[1:]...))
	}
	// Several digits are an octal character unless there is such a group.
	if m := numberEscape.FindStringSubmatch(t.rest); m != nil && (len(m[1]) == 1 || t.groups[m[1]] != 0) {
		t.take(m[0])
		return t.reference(m[1])
	}
	switch {
	case t.scan(unsupported) != nil:
		return t.fail(errUnsupported)
	case t.scan(quantifier) != nil:
		return t.fail(syntax.ErrMissingRepeatArgument)
	case t.take("("):
		return t.parenthesized()
	case t.take("["):
		return t.class()
	case t.has('m') && t.take("^"):
		return both("(?m:^)")
	case t.has('m') && t.take("$"):
		return both("(?m:$)")
	case t.has('s') && t.take("."):
		return both("(?s:.)")
	case t.take("^"):
		return both(`\A`)
	case t.take("$"):
		return nameEnd
	case t.take("."):
		return both(".")
	}
	return t.set(t.member())
}

// number resolves the name, number or relative number of a group.
func (t *translator) number(ref string) int {
	if n, err := strconv.Atoi(ref); err == nil && n < 0 {
		ref = strconv.Itoa(t.group + 1 + n)
	}
	if t.complete && t.groups[ref] == 0 {
		t.fail(errNoGroup)
	}
	return t.groups[ref]
}

func (t *translator) reference(ref string) piece {
	full := fmt.Sprintf(`\k<%d>`, t.number(ref))
	if t.has('i') {
		full = "(?i:" + full + ")"
	}
	return piece{full: full, linear: "(?s:.*)", loose: true}
}

var (
	assertion  = regexp.MustCompile(`^\?(<?)([=!])`)
	namedGroup = regexp.MustCompile(`^\?(?:P?<([A-Za-z_]\w*)>|'([A-Za-z_]\w*)')`)
	groupTest  = regexp.MustCompile(`^(?:<(\w+)>|'(\w+)'|(-?\w+))\)`)
)

// parenthesized reads a group of any kind, after its opening parenthesis.
func (t *translator) parenthesized() piece {
	defer func(flags string) { t.flags, t.depth = flags, t.depth-1 }(t.flags)
	if t.depth++; t.depth > maxNesting {
		return t.fail(syntax.ErrNestingDepth)
	}
	if m := t.scan(assertion); m != nil {
		inner := t.enclose(m[0], t.branches(false))
		p := piece{full: inner.full, loose: true, fixed: true, repeats: inner.repeats}
		if m[1] == "" && !inner.loose {
			p.ahead = &condition{inner.linear, m[2] == "="}
		}
		return p
	}
	if m := t.scan(namedGroup); m != nil {
		name := cmp.Or(m[1:]...)
		if n := t.groups[name]; n != 0 && n != t.group+1 {
			return t.fail(syntax.ErrInvalidNamedCapture)
		}
		t.groups[name] = t.group + 1
		return t.capture()
	}
	switch {
	case t.take("?>"):
		p := t.enclose("?>", t.branches(false))
		p.loose = true
		return p
	case t.take("?|"):
		return t.enclose("?:", t.branches(true))
	case t.take("?("):
		return t.conditional()
	case t.setOptions(t.scan(optionGroup)), t.has('n'):
		return t.enclose("?:", t.branches(false))
	case t.take("?"):
		return t.fail(syntax.ErrInvalidPerlOp)
	}
	return t.capture()
}

// capture gives the group an explicit number: .NET would count named groups after all others.
func (t *translator) capture() piece {
	t.group++
	number := strconv.Itoa(t.group)
	t.groups[number] = t.group
	return t.enclose("?<"+number+">", t.branches(false))
}

// conditional reads (?(test)yes|no), after the opening parenthesis of the test.
func (t *translator) conditional() piece {
	var test piece
	if m := t.scan(groupTest); m != nil {
		test.full = fmt.Sprintf("(%d)", t.number(cmp.Or(m[1:]...)))
	} else if assertion.MatchString(t.rest) {
		test = t.parenthesized()
	}
	branches := t.branches(false)
	if test.full == "" || len(branches) > 2 {
		return t.fail(syntax.ErrInvalidPerlOp)
	}
	branches = append(branches, nil)[:2]
	for i := range branches { // regexp2 refuses options directly inside a conditional
		p := join(branches[i : i+1])
		p.full, p.loose = "(?:"+p.full+")", true
		branches[i] = []piece{p}
	}
	branches[0][0].repeats += test.repeats
	return t.enclose("?"+test.full, branches)
}

// enclose consumes the closing parenthesis of a group that starts with kind in regexp2.
func (t *translator) enclose(kind string, branches [][]piece) piece {
	if !t.take(")") {
		return t.fail(syntax.ErrMissingParen)
	}
	p := join(branches)
	p.full, p.linear = "("+kind+p.full+")", "(?:"+p.linear+")"
	return p
}
