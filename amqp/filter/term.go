package filter

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// maxTerms bounds the parts of a Selector. An operator or a name takes up to three.
const maxTerms = 3 * MaxTokens

// term is an Erlang term of the kinds that RabbitMQ's JMS client writes.
type term struct {
	opener   byte // '{' for a tuple, '[' for a list
	items    []term
	atom     string
	constant value // a number, a boolean or a binary
}

var (
	termToken   = regexp.MustCompile(`^(?:<<>>|<<"(?s:[^"\\]|\\.)*">>|'[^']+'|[a-z]\w*|[-+]?\d+(?:\.\d+(?:[eE][-+]?\d+)?)?|[[{])`)
	termEscapes = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\r`, "\r", `\t`, "\t", `\`, "")
)

// termReader parses a term. After the first error it reads nothing more.
type termReader struct {
	rest  string
	terms int
	cost  Cost
	err   error
}

func (r *termReader) failf(format string, args ...any) {
	if r.rest = ""; r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
}

func (r *termReader) accept(token string) (ok bool) {
	r.rest, ok = strings.CutPrefix(strings.TrimSpace(r.rest), token)
	return ok
}

func (r *termReader) term(depth int) (t term) {
	if r.terms++; r.terms > maxTerms || depth > MaxDepth {
		r.failf("it has more than %d terms or %d levels", maxTerms, MaxDepth)
	}
	r.rest = strings.TrimSpace(r.rest)
	token := termToken.FindString(r.rest)
	switch r.rest = r.rest[len(token):]; {
	case token == "":
		r.failf("expected a term at %.20q", r.rest)
	case token == "{":
		t.opener, t.items = '{', r.items("}", depth+1)
	case token == "[":
		t.opener, t.items = '[', r.items("]", depth+1)
	case token == "<<>>":
		t.constant = textValue("")
	case token[0] == '<':
		t.constant = textValue(termEscapes.Replace(token[3 : len(token)-3]))
	case token[0] == '\'' || token[0] >= 'a':
		if t.atom = strings.Trim(token, "'"); t.atom == "true" || t.atom == "false" {
			t.constant = truth(t.atom == "true")
		}
	default:
		if n, err := strconv.ParseInt(token, 10, 64); err == nil {
			t.constant = intValue(n)
		} else if f, err := strconv.ParseFloat(token, 64); err == nil {
			t.constant = floatValue(f)
		}
	}
	return t
}

func (r *termReader) items(closer string, depth int) (list []term) {
	for r.err == nil && !r.accept(closer) {
		if len(list) > 0 && !r.accept(",") {
			r.failf("expected a comma or %s at %.20q", closer, r.rest)
		}
		list = append(list, r.term(depth))
	}
	return list
}
