package oauth

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// maxPattern bounds the bytes of a pattern after its variables are replaced.
const maxPattern = 1024

// pattern is the literal pieces around the wildcards. The nil pattern matches nothing.
type pattern []string

// template is a pattern whose pieces are split further, at each {vhost}.
type template [][]string

// parseTemplate decodes one part of a scope. Variables take their values from t's claims. A value
// is literal, so that a user who picks the name "*" gains nothing by it.
func parseTemplate(text string, t *token) (all template, _ error) {
	size := 0
	for rest := range strings.SplitSeq(text, "*") {
		piece := []string{""}
		for rest != "" {
			encoded, after, open := strings.Cut(rest, "{")
			variable, after, closed := strings.Cut(after, "}")
			literal, err := url.QueryUnescape(encoded)
			if err != nil {
				return nil, err
			}
			if open && !closed {
				return nil, errors.New("a { is not closed")
			}
			if open && variable != "vhost" {
				if t.text(variable) == "" {
					return nil, fmt.Errorf("the token has no text in the claim %q", variable)
				}
				literal += t.text(variable)
			}
			if size += len(literal); size > maxPattern {
				return nil, fmt.Errorf("a pattern has more than %d bytes", maxPattern)
			}
			piece[len(piece)-1] += literal
			if variable == "vhost" {
				piece = append(piece, "")
			}
			rest = after
		}
		all = append(all, piece)
	}
	return all, nil
}

// in returns the pattern for one vhost.
func (t template) in(vhost string) (p pattern) {
	for _, piece := range t {
		p = append(p, strings.Join(piece, vhost))
	}
	return p
}

// String shows a literal star as %2A.
func (t template) String() string {
	p := t.in("{vhost}")
	for i := range p {
		p[i] = strings.ReplaceAll(p[i], "*", "%2A")
	}
	return strings.Join(p, "*")
}

// match reports whether p matches all of s, without allocating. A wildcard ends at the first
// occurrence of the piece that follows it, so "*.eu" does not match "a.eu.eu". That is RabbitMQ's
// rule, and a token must not allow more here than there.
func match[S string | []byte](p pattern, s S) bool {
	for i, piece := range p {
		for len(s) < len(piece) || string(s[:len(piece)]) != piece {
			if i == 0 || len(s) <= len(piece) {
				return false
			}
			s = s[1:]
		}
		s = s[len(piece):]
	}
	return len(p) > 0 && len(s) == 0 || len(p) > 1 && p[len(p)-1] == ""
}
