package filter

import "unicode/utf8"

// pattern is the right side of LIKE: characters and wildcards.
type pattern []rune

const (
	anyOne rune = -1 - iota
	anyRun
	noEscape
)

// newPattern returns false if s ends in the escape character.
func newPattern(s string, escape rune) (p pattern, ok bool) {
	escaped := false
	for _, c := range s {
		switch {
		case escaped:
			p, escaped = append(p, c), false
		case c == escape:
			escaped = true
		case c == '_':
			p = append(p, anyOne)
		case c == '%':
			p = append(p, anyRun)
		default:
			p = append(p, c)
		}
	}
	return p, !escaped
}

// match returns after a mismatch only to the last anyRun: a longer match of an earlier one cannot
// help.
func (p pattern) match(v value) value {
	s, i := v.text, 0
	retry, retryAt := s, -1
	for steps := 0; v.kind == text && steps < MaxSteps; steps++ {
		switch c, size := utf8.DecodeRune(s); {
		case i == len(p) && (size == 0 || retryAt == i):
			return truth(true)
		case i < len(p) && p[i] == anyRun:
			i++
			retry, retryAt = s, i
		case i < len(p) && size > 0 && (p[i] == c || p[i] == anyOne):
			s, i = s[size:], i+1
		case size == 0 || retryAt < 0:
			return truth(false)
		default:
			_, size = utf8.DecodeRune(retry)
			retry = retry[size:]
			s, i = retry, retryAt
		}
	}
	return value{}
}
