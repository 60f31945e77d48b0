package filter

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// The types of tokens other than keywords and operators, whose type is their spelling.
const (
	tokenEnd      = "the end"
	tokenName     = "a name"
	tokenString   = "a string"
	tokenConstant = "a constant"
)

var keywords = []string{"AND", "OR", "NOT", "LIKE", "ESCAPE", "IN", "IS", "NULL", "TRUE", "FALSE"}

// lexeme matches the next token: a string, a quoted name, a name, a number or an operator.
var lexeme = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:'(?:[^']|'')*'|"(?:[^"]|"")*"|(?:\w+\.)?\[(?:[^\]]|\]\])*\]|` +
		`[\pL_$][\pL\pN_$.]*|0[xX][[:xdigit:]]+[lL]?|(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?(?:[lLfFdD]\b)?|` +
		`<>|!=|<=|>=|[-+*/%(),=<>])`)
})

// scanner splits an expression into tokens. After an error it is at the end.
type scanner struct {
	source string
	jms    bool // the dialect
	err    error

	start, end, count int // of the current token: its bytes in source, and its number
	token             string
	text              string // of a name or a string
	value             value  // of a constant
}

// failf records the first error, at the current token.
func (s *scanner) failf(format string, args ...any) {
	if s.token = tokenEnd; s.err == nil {
		s.err = fmt.Errorf("at character %d: %s", 1+utf8.RuneCountInString(s.source[:s.start]), fmt.Sprintf(format, args...))
	}
}

func (s *scanner) next() {
	rest := strings.TrimLeftFunc(s.source[s.end:], unicode.IsSpace)
	word := lexeme().FindString(rest)
	s.start = len(s.source) - len(rest)
	s.end = s.start + len(word)
	s.count++
	switch c, _ := utf8.DecodeRuneInString(word); {
	case rest == "" || s.err != nil:
		s.token = tokenEnd
	case word == "":
		s.failf("an unknown character or an unclosed quote: %.10q", rest)
	case s.count > MaxTokens:
		s.failf("the expression has more than %d tokens", MaxTokens)
	case c == '\'' || c == '"':
		s.token, s.text = tokenString, strings.ReplaceAll(word[1:len(word)-1], word[:1]+word[:1], word[:1])
		if s.jms && c == '"' {
			s.token = tokenName
		}
	case strings.HasSuffix(word, "]"):
		section, name, _ := strings.Cut(word[:len(word)-1], "[")
		s.token, s.text = tokenName, section+strings.ReplaceAll(strings.ReplaceAll(name, "[[", "["), "]]", "]")
	case slices.Contains(keywords, strings.ToUpper(word)):
		s.token = strings.ToUpper(word)
	case unicode.IsLetter(c) || c == '_' || c == '$':
		s.token, s.text = tokenName, word
	case unicode.IsDigit(c) || c == '.':
		s.number(strings.ToLower(word))
	default:
		s.token = strings.Replace(word, "!=", "<>", 1)
	}
}

// number reads a constant. JMS has Java's literals; otherwise 0x starts binary data.
func (s *scanner) number(word string) {
	s.token = tokenConstant
	base := 10
	if s.jms {
		base = 0
	}
	if n, err := strconv.ParseUint(strings.TrimSuffix(word, "l"), base, 64); err == nil {
		s.value = uintValue(n)
	} else if f, err := strconv.ParseFloat(strings.TrimRight(word, "fd"), 64); err == nil {
		if s.value = floatValue(f); strings.HasSuffix(word, "f") {
			s.value.f = float64(float32(f))
		}
	} else if b, err := hex.DecodeString(strings.TrimPrefix(word, "0x")); err == nil && !s.jms && strings.HasPrefix(word, "0x") {
		s.value = value{kind: text, text: b}
	} else {
		s.failf("the constant %.30s is malformed or out of range", word)
	}
}

// accept passes over the current token if it has that type.
func (s *scanner) accept(token string) bool {
	found := s.token == token
	if found {
		s.next()
	}
	return found
}

// expect is accept for a mandatory token. It returns the token's text.
func (s *scanner) expect(token string) string {
	text := s.text
	if !s.accept(token) {
		s.failf("expected %s, found %s", token, s.token)
	}
	return text
}
