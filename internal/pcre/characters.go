package pcre

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Word boundaries are spelled out for regexp2, whose \b takes all letters of Unicode for words.
const (
	word      = `[0-9A-Z_a-z]`
	wordStart = `(?<!` + word + `)(?=` + word + `)`
	wordEnd   = `(?<=` + word + `)(?!` + word + `)`
	vertical  = `\n-\r\x{85}\x{2028}-\x{2029}`
	nothing   = `[^\s\S]`
)

// nameEnd is $ and \Z. Its linear form is only right for names without a final newline.
var nameEnd = piece{full: `(?=\n?\z)`, linear: `\z`, fixed: true}

// symbols are the atoms whose translation depends on no option. None is a prefix of another.
var symbols = map[string]piece{
	`\A`: both(`\A`), `\G`: both(`\A`), `\z`: both(`\z`), `\Z`: nameEnd, `\N`: both(`.`),
	`(*FAIL)`: both(nothing), `(*F)`: both(nothing),
	`\K`:      both(``), // only moves the start of the match
	`\b`:      {full: `(?:` + wordStart + `|` + wordEnd + `)`, linear: `\b`, fixed: true},
	`\B`:      {full: `(?!` + wordStart + `|` + wordEnd + `)`, linear: `\B`, fixed: true},
	`[[:<:]]`: {full: wordStart, loose: true, fixed: true},
	`[[:>:]]`: {full: wordEnd, loose: true, fixed: true},
	`\R`:      {full: `(?>\r\n|[` + vertical + `])`, linear: `(?:\r\n|[` + vertical + `])`, loose: true},
}

// spaces are the classes that regexp lacks or defines otherwise, by the letter of their escape.
var spaces = map[string]string{"h": `\t\x{180e}\p{Zs}`, "v": vertical, "s": `\t-\r\x{20}`}

var (
	posixClass    = regexp.MustCompile(`^\[:\^?\w+:\]`)
	spaceEscape   = regexp.MustCompile(`^\\([hHvVsS])`)
	hexEscape     = regexp.MustCompile(`^\\(?:x\{([^}]*)\}|x([[:xdigit:]]{0,2})|u([[:xdigit:]]{4}))`)
	octalEscape   = regexp.MustCompile(`^\\(?:o\{([0-7]{1,7})\}|([0-7]{1,3}))`)
	controlEscape = regexp.MustCompile(`^\\c([ -~])`)
	otherEscape   = regexp.MustCompile(`^\\(?:[pP](?:\{[^}]*\}|.)|[[:alnum:]])`)
)

// class reads a character class, after its opening bracket.
func (t *translator) class() piece {
	negation := ""
	if t.take("^") {
		negation = "^"
	}
	var members strings.Builder
	for t.rest != "" {
		switch {
		case t.quoting():
		case t.quoted:
			members.WriteString(t.member())
		case members.Len() > 0 && t.take("]"):
			return t.set(negation + members.String())
		case t.take("-"):
			members.WriteByte('-')
		case posixClass.MatchString(t.rest):
			members.WriteString(t.scan(posixClass)[0])
		default:
			members.WriteString(t.member())
		}
	}
	return t.fail(syntax.ErrMissingBracket)
}

// member reads a character or an escape, and returns it as a member of a class of regexp.
func (t *translator) member() string {
	if !t.quoted && t.rest[0] == '\\' {
		if m := t.escape(); m != "" {
			return m
		}
		if t.take(`\`); t.rest == "" {
			t.fail(syntax.ErrTrailingBackslash)
		}
	}
	r, n := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[n:]
	return character(r)
}

// escape is member for an escape that starts with a letter or digit. For others it returns "".
func (t *translator) escape() string {
	if m := t.scan(spaceEscape); m != nil {
		return t.ranges(cmp.Or(spaces[m[1]], "^"+spaces[strings.ToLower(m[1])]))
	}
	if m := t.scan(hexEscape); m != nil {
		return `\x{0` + cmp.Or(m[1:]...) + "}"
	}
	if m := t.scan(octalEscape); m != nil {
		n, _ := strconv.ParseInt(cmp.Or(m[1:]...), 8, 32) // seven digits fit
		return character(rune(n))
	}
	if m := t.scan(controlEscape); m != nil {
		return character(unicode.ToUpper(rune(m[1][0])) ^ 0x40)
	}
	switch {
	case t.take(`\e`):
		return character(0x1b)
	case t.take(`\b`):
		return character('\b')
	}
	return cmp.Or(t.scan(otherEscape)...)
}

func character(r rune) string { return fmt.Sprintf(`\x{%x}`, r) }

// set returns the piece that matches one of the members.
func (t *translator) set(members string) piece {
	if ranges := t.ranges(members); ranges != "" {
		return both("[" + ranges + "]")
	}
	return both(nothing)
}

// ranges lets package syntax resolve the content of a class to plain ranges, which both libraries
// read alike.
func (t *translator) ranges(members string) string {
	flags := syntax.Perl
	if t.has('i') {
		flags |= syntax.FoldCase
	}
	re, err := syntax.Parse("["+members+"]", flags)
	if wrong, ok := errors.AsType[*syntax.Error](err); ok {
		t.fail(wrong.Code)
		return ""
	}
	var b strings.Builder
	switch re.Op {
	case syntax.OpAnyChar:
		b.WriteString(`\x{0}-\x{10ffff}`)
	case syntax.OpAnyCharNotNL:
		b.WriteString(`\x{0}-\x{9}\x{b}-\x{10ffff}`)
	case syntax.OpLiteral:
		first := re.Rune[0]
		b.WriteString(character(first))
		for r := unicode.SimpleFold(first); re.Flags&syntax.FoldCase != 0 && r != first; r = unicode.SimpleFold(r) {
			b.WriteString(character(r))
		}
	case syntax.OpCharClass:
		for i := 0; i < len(re.Rune); i += 2 {
			b.WriteString(character(re.Rune[i]) + "-" + character(re.Rune[i+1]))
		}
	}
	if t.size += b.Len(); t.size > maxTranslated {
		t.fail(syntax.ErrLarge)
	}
	return b.String()
}
