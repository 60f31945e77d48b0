package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"
)

// This JSON parser records positions for error messages. It reads one item at a time, so a large
// file is not in memory twice. It follows RFC 8259, but refuses duplicate members and invalid
// UTF-8. Like RabbitMQ, it accepts trailing commas and C++ comments.

type kind uint8

const (
	null kind = iota
	boolean
	number
	text
	array
	object
)

func (k kind) String() string {
	return [...]string{"null", "a boolean", "a number", "a string", "a list", "an object"}[k]
}

// value is a JSON value from at up to end in the source.
type value struct {
	kind    kind
	at, end int
	text    string // content of a string; literal of a number or boolean
	items   []value
	members []member
}

type member struct {
	name  string
	at    int // of the name
	value value
}

func (v *value) get(name string) *value {
	for i := range v.members {
		if v.members[i].name == name {
			return &v.members[i].value
		}
	}
	return nil
}

// whole returns v as an integer. It accepts 1.0, which spreadsheets and scripts write.
func (v *value) whole() (n int64, ok bool) {
	if v.kind != number {
		return 0, false
	}
	field, wrong := numberOf(v)
	if wrong != nil {
		return 0, false
	}
	return field.Whole()
}

// find searches v recursively for a member whose name matches, or returns nil.
func (v *value) find(right func(name string) bool) *value {
	for i := range v.members {
		if right(v.members[i].name) {
			return &v.members[i].value
		}
	}
	for i := range v.members {
		if m := v.members[i].value.find(right); m != nil {
			return m
		}
	}
	return nil
}

const (
	// maxNesting bounds the depth of arrays and objects. It is a little below wire.MaxDepth.
	maxNesting = 100
	// maxStoredNesting replaces it for stored JSON. It is the limit of encoding/json.
	maxStoredNesting = 10_000
)

// scanner reads JSON, and stops at the first error, which is a *Problem.
type scanner struct {
	src   *source
	data  []byte
	pos   int
	depth int
	// deepest replaces maxNesting unless it is 0.
	deepest int
	// open has the members of the unfinished objects, so that each object is allocated once.
	open []member

	// Once values exceeds most, unless that is 0, the scanner keeps nothing of what it reads.
	values, most int
}

func (s *scanner) full() bool { return s.most > 0 && s.values > s.most }

func (s *scanner) wrong(at int, format string, args ...any) error {
	return &Problem{Position: place{s.src, at}.position(), Text: fmt.Sprintf(format, args...)}
}

// found describes the input at the current position.
func (s *scanner) found() string {
	if s.pos >= len(s.data) {
		return "the end of the file"
	}
	r, n := utf8.DecodeRune(s.data[s.pos:])
	if r == utf8.RuneError && n <= 1 {
		return fmt.Sprintf("the byte 0x%02x", s.data[s.pos])
	}
	return quote(string(r))
}

// space skips white space and comments.
func (s *scanner) space() {
	for s.pos < len(s.data) {
		switch s.data[s.pos] {
		case ' ', '\t', '\r', '\n':
			s.pos++
		case '/':
			n := comment(s.data[s.pos:])
			if n == 0 {
				return
			}
			s.pos += n
		default:
			return
		}
	}
}

// comment returns the length of a complete comment at the start of data, or 0.
func comment(data []byte) int {
	for _, c := range []struct{ open, end string }{{"//", "\n"}, {"/*", "*/"}} {
		if rest, ok := bytes.CutPrefix(data, []byte(c.open)); ok {
			if n := bytes.Index(rest, []byte(c.end)); n >= 0 {
				return len(c.open) + n + len(c.end)
			}
			if c.end == "\n" {
				return len(data)
			}
		}
	}
	return 0
}

// next skips space, and consumes c if it follows.
func (s *scanner) next(c byte) bool {
	s.space()
	return s.accept(string(c))
}

// accept consumes the next byte if it is in set.
func (s *scanner) accept(set string) bool {
	ok := s.pos < len(s.data) && strings.IndexByte(set, s.data[s.pos]) >= 0
	if ok {
		s.pos++
	}
	return ok
}

// peek skips space and returns the byte that follows, 0 at the end.
func (s *scanner) peek() byte {
	s.space()
	if s.pos < len(s.data) {
		return s.data[s.pos]
	}
	return 0
}

// list reads the elements of an array; the position is at its bracket.
func (s *scanner) list(element func() error) error {
	return s.sequence('[', ']', element)
}

// object reads the members of an object; the position is at its brace. each reads the value.
func (s *scanner) object(each func(name string, at int) error) error {
	seen := make(map[string]bool)
	return s.sequence('{', '}', func() error {
		s.space()
		at := s.pos
		if s.peek() != '"' {
			return s.wrong(s.pos, "found %s, want the name of a member in double quotes", s.found())
		}
		name, err := s.string()
		if err != nil {
			return err
		}
		if seen[name] {
			return s.wrong(at, "the member %s occurs twice in this object; remove one of them", quote(name))
		}
		if !s.full() {
			seen[name] = true
		}
		if !s.next(':') {
			return s.wrong(s.pos, "found %s, want a colon after the name of a member", s.found())
		}
		return each(name, at)
	})
}

func (s *scanner) sequence(open, end byte, element func() error) error {
	s.pos++
	s.depth++
	defer func() { s.depth-- }()
	if most := cmp.Or(s.deepest, maxNesting); s.depth > most {
		return s.wrong(s.pos-1, "nested deeper than %d levels", most)
	}
	for !s.next(end) {
		if err := element(); err != nil {
			return err
		}
		if !s.next(',') && s.peek() != end {
			return s.wrong(s.pos, "found %s, want a comma or %s for the %q before", s.found(), quote(string(end)), string(open))
		}
	}
	return nil
}

func (s *scanner) value() (v value, err error) {
	s.space()
	s.values++
	v.at = s.pos
	c := s.peek()
	switch {
	case c == '{':
		v.kind = object
		first := len(s.open)
		err = s.object(func(name string, at int) error {
			m, err := s.value()
			if !s.full() {
				s.open = append(s.open, member{name, at, m})
			}
			return err
		})
		v.members, s.open = append(v.members, s.open[first:]...), s.open[:first]
	case c == '[':
		v.kind = array
		err = s.list(func() error {
			e, err := s.value()
			if !s.full() {
				v.items = append(v.items, e)
			}
			return err
		})
	case c == '"':
		v.kind = text
		v.text, err = s.string()
	case c == '-' || c >= '0' && c <= '9':
		v.kind = number
		v.text, err = s.number()
	default:
		v.kind, v.text, err = s.word()
	}
	v.end = s.pos
	return v, err
}

func (s *scanner) word() (kind, string, error) {
	for word, k := range map[string]kind{"null": null, "true": boolean, "false": boolean} {
		if bytes.HasPrefix(s.data[s.pos:], []byte(word)) {
			s.pos += len(word)
			return k, word, nil
		}
	}
	return null, "", s.wrong(s.pos, "found %s, want a JSON value", s.found())
}

// digits consumes digits and counts them.
func (s *scanner) digits() (n int) {
	for s.accept("0123456789") {
		n++
	}
	return n
}

func (s *scanner) number() (string, error) {
	start := s.pos
	s.accept("-")
	first := s.pos
	n := s.digits()
	ok := n == 1 || n > 1 && s.data[first] != '0'
	if ok && s.accept(".") {
		ok = s.digits() > 0
	}
	if ok && s.accept("eE") {
		s.accept("+-")
		ok = s.digits() > 0
	}
	if !ok {
		return "", s.wrong(start, "%s is no number of JSON", quote(string(s.data[start:s.pos])))
	}
	return string(s.data[start:s.pos]), nil
}

// string reads a string; the position is at its first quote.
func (s *scanner) string() (string, error) {
	start := s.pos
	escaped := false
	for s.pos++; ; {
		if s.pos >= len(s.data) {
			return "", s.wrong(start, "this string has no closing quote")
		}
		switch c := s.data[s.pos]; {
		case c == '"':
			s.pos++
			return s.unquote(start, escaped)
		case c == '\\':
			escaped = true
			s.pos += 2
		case c < ' ':
			return "", s.wrong(s.pos, "the control character 0x%02x in a string; write it as \\u%04x", c, c)
		case c < utf8.RuneSelf:
			s.pos++
		default:
			r, n := utf8.DecodeRune(s.data[s.pos:])
			if r == utf8.RuneError && n <= 1 {
				return "", s.wrong(s.pos, "the byte 0x%02x in a string is not UTF-8; save the file as UTF-8", c)
			}
			s.pos += n
		}
	}
}

// unquote returns the content of the string from start to the current position.
func (s *scanner) unquote(start int, escaped bool) (string, error) {
	raw := s.data[start:s.pos]
	if !escaped {
		return string(raw[1 : len(raw)-1]), nil
	}
	if at := loneSurrogate(raw); at >= 0 {
		return "", s.wrong(start+at, "%s is half of a character; write both halves", quote(string(raw[at:at+6])))
	}
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return "", s.wrong(start, "%s has an escape that JSON does not know: %v", quote(string(raw)), err)
	}
	return text, nil
}

// loneSurrogate finds an unpaired \u escape, which encoding/json would replace, or returns -1.
func loneSurrogate(raw []byte) int {
	high := -1
	for i := 0; i < len(raw); i++ {
		unit := 0
		if raw[i] == '\\' && i+5 < len(raw) && raw[i+1] == 'u' {
			if _, err := fmt.Sscanf(string(raw[i+2:i+6]), "%04x", &unit); err != nil {
				return -1 // encoding/json says what is wrong
			}
		}
		low := unit >= 0xdc00 && unit < 0xe000
		if high >= 0 && !low {
			return high
		}
		if low && high < 0 {
			return i
		}
		high = -1
		if unit >= 0xd800 && unit < 0xdc00 {
			high = i
		}
		switch {
		case unit != 0:
			i += 5
		case raw[i] == '\\':
			i++
		}
	}
	return high
}
