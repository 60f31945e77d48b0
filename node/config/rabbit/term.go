package rabbit

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// term is an Erlang term. Atoms, numbers, strings, binaries and IP addresses are all scalars. A map is
// a list of pairs.
type term struct {
	kind   termKind
	text   string // of a scalar
	quoted bool   // the scalar is a string or a binary
	items  []term // of a list or tuple
}

type termKind uint8

const (
	scalar termKind = iota
	list
	tuple
)

// pair takes {Key, Value} apart.
func (x term) pair() (key string, value term, ok bool) {
	if x.kind != tuple || len(x.items) != 2 || x.items[0].kind != scalar {
		return "", term{}, false
	}
	return x.items[0].text, x.items[1], true
}

// ip returns the address that a tuple of four or eight numbers stands for, or "".
func (x term) ip() string {
	var b []byte
	for _, item := range x.items {
		n, err := strconv.ParseUint(item.text, 10, 2*len(x.items))
		if err != nil {
			return ""
		}
		if len(x.items) == 8 {
			b = append(b, byte(n>>8))
		}
		b = append(b, byte(n))
	}
	if ip, ok := netip.AddrFromSlice(b); ok {
		return ip.String()
	}
	return ""
}

// maxDepth bounds the nesting of terms.
const maxDepth = 32

var (
	termSpace  = regexp.MustCompile(`^(?:[\s\p{Zs}]|%.*)*`)
	termBare   = regexp.MustCompile(`^(?:[a-z][\w@]*|16#[[:xdigit:]]+|-?\d[\d_]*(?:\.\d+)?)`)
	termQuoted = regexp.MustCompile(`^(?:"(?:[^"\\]|\\.)*"|'[^'\\]*')`)
)

// termParser reads terms from the front of rest. After a failure rest begins at the mistake.
type termParser struct{ rest string }

// parseTerm reads a text that is one term, with or without a full stop. A text of nothing but
// comments is the empty list.
func parseTerm(text string) (term, error) {
	p := termParser{text}
	if p.done() {
		return term{kind: list}, nil
	}
	x, ok := p.term(0)
	if ok && (p.done() || p.eat(".") && p.done()) {
		return x, nil
	}
	return term{}, fmt.Errorf("the Erlang term is not understood at line %d", 1+strings.Count(text[:len(text)-len(p.rest)], "\n"))
}

func (p *termParser) token(pattern *regexp.Regexp) string {
	s := pattern.FindString(p.rest)
	p.rest = p.rest[len(s):]
	return s
}

func (p *termParser) done() bool {
	p.token(termSpace)
	return p.rest == ""
}

func (p *termParser) eat(s string) (ok bool) {
	p.token(termSpace)
	p.rest, ok = strings.CutPrefix(p.rest, s)
	return ok
}

func (p *termParser) term(depth int) (term, bool) {
	switch {
	case depth > maxDepth:
		return term{}, false
	case p.eat("["):
		return p.sequence(list, "]", p.term, depth)
	case p.eat("#{"):
		return p.sequence(list, "}", p.association, depth)
	case p.eat("{"):
		x, ok := p.sequence(tuple, "}", p.term, depth)
		if ip := x.ip(); ip != "" {
			x = term{text: ip}
		}
		return x, ok
	case p.eat("<<"):
		if p.eat(">>") {
			return term{quoted: true}, true
		}
		x, ok := p.quoted()
		p.eat("/utf8")
		return x, ok && p.eat(">>")
	}
	s := p.token(termBare)
	if s == "" {
		return p.quoted()
	}
	if s[0] <= '9' {
		s = strings.ReplaceAll(s, "_", "")
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(s, "16#"), 16, 64); err == nil && strings.HasPrefix(s, "16#") {
		s = strconv.FormatUint(n, 10)
	}
	return term{text: s}, true
}

func (p *termParser) quoted() (term, bool) {
	s := p.token(termQuoted)
	if strings.HasPrefix(s, "'") {
		return term{text: s[1 : len(s)-1]}, true
	}
	x := term{quoted: true}
	for ; ; s = p.token(termQuoted) { // adjacent strings are one
		part, err := strconv.Unquote(strings.ReplaceAll(s, "\n", `\n`))
		if x.text += part; err != nil || p.done() || p.rest[0] != '"' {
			return x, err == nil
		}
	}
}

// association reads Key => Value.
func (p *termParser) association(depth int) (term, bool) {
	key, ok := p.term(depth)
	if !ok || !p.eat("=>") {
		return term{}, false
	}
	value, ok := p.term(depth)
	return term{kind: tuple, items: []term{key, value}}, ok
}

func (p *termParser) sequence(kind termKind, end string, next func(depth int) (term, bool), depth int) (term, bool) {
	x := term{kind: kind}
	for !p.eat(end) {
		if len(x.items) > 0 && !p.eat(",") {
			return x, false
		}
		item, ok := next(depth + 1)
		if !ok {
			return x, false
		}
		x.items = append(x.items, item)
	}
	return x, true
}
