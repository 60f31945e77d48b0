package filter

import (
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Selector is a topic selector of RabbitMQ's JMS client, which sends its syntax tree as an Erlang
// term such as {'>',{'ident',<<"weight">>},5}. Names refer to the headers of AMQP 0-9-1.
type Selector struct {
	Cost Cost
	root onHeaders
}

// onHeaders computes a value from the content of a header table.
type onHeaders func(headers []byte) value

// CompileSelector reads such a term. With an error the result selects nothing.
func CompileSelector(source string) (Selector, error) {
	r := termReader{rest: source}
	root := r.compile(r.term(0))
	if r.accept("."); r.rest != "" {
		r.failf("expected the end at %.20q", r.rest)
	}
	if r.err != nil {
		return Selector{}, r.err
	}
	r.cost.Bytes = r.terms*termBytes + len(source)*textBytes
	return Selector{r.cost, root}, nil
}

// Match reports whether s selects a message with these encoded headers.
func (s Selector) Match(headers []byte) bool { return s.root != nil && s.root(headers).is(true) }

// negated maps operators to their opposites.
var negated = map[string]string{"not_null": "is_null", "not_like": "like", "not_in": "in", "not_between": "between"}

func (r *termReader) compile(t term) onHeaders {
	if v := t.constant; v.kind != unknown {
		return func([]byte) value { return v }
	}
	if t.opener != '{' || len(t.items) < 2 {
		r.failf("expected a constant or an operation")
		return nil
	}
	op, operands := t.items[0].atom, t.items[1:]
	if opposite, ok := negated[op]; ok {
		e := r.operation(opposite, operands)
		return func(h []byte) value { return not(e(h)) }
	}
	return r.operation(op, operands)
}

func (r *termReader) operation(op string, operands []term) onHeaders {
	a, last := r.compile(operands[0]), operands[len(operands)-1]
	switch op + " " + strconv.Itoa(len(operands)) {
	case "ident 1":
		r.cost.lookups++
		return func(h []byte) value { return headerValue(h, last.constant.text) }
	case "not 1":
		return func(h []byte) value { return not(a(h)) }
	case "is_null 1":
		return func(h []byte) value { return truth(a(h).kind == unknown) }
	case "+ 1", "- 1":
		return func(h []byte) value { return calculate(op[0], intValue(0), a(h), false) }
	case "+ 2", "- 2", "* 2", "/ 2":
		b := r.compile(last)
		return func(h []byte) value { return calculate(op[0], a(h), b(h), false) }
	case "= 2", "<> 2", "< 2", "<= 2", "> 2", ">= 2":
		b := r.compile(last)
		return func(h []byte) value { return compare(op, a(h), b(h)) }
	case "and 2", "or 2":
		b := r.compile(last)
		return func(h []byte) value { return join(op == "or", a(h), b(h)) }
	case "between 3":
		low, high := r.compile(operands[1]), r.compile(last)
		return func(h []byte) value { return within(a(h), low(h), high(h)) }
	case "in 2":
		if last.opener == '[' {
			return func(h []byte) value { return among(a(h), last.items) }
		}
	case "like 3":
		if p, ok := patternOf(operands[1], last); ok {
			r.cost.addPattern(p)
			return func(h []byte) value { return p.match(a(h)) }
		}
	}
	r.failf("there is no operation %.20q with such operands", op)
	return nil
}

func among(v value, list []term) value {
	if v.kind == unknown {
		return v
	}
	return truth(slices.ContainsFunc(list, func(t term) bool { return compare("=", v, t.constant).is(true) }))
}

func patternOf(source, escape term) (pattern, bool) {
	by := []rune(string(escape.constant.text))
	if escape.atom == "no_escape" {
		by = []rune{noEscape}
	}
	if source.constant.kind != text || len(by) != 1 {
		return nil, false
	}
	return newPattern(string(source.constant.text), by[0])
}

// headerValue returns the first header of that name. One behind a malformed field is unknown.
func headerValue(headers, name []byte) (found value) {
	_ = wire.WalkTable(headers, func(field []byte, v wire.RawValue) bool {
		if string(field) != string(name) {
			return true
		}
		switch n, whole := v.Int(); {
		case v.Kind == wire.KindBool:
			found = truth(v.Value().Int != 0)
		case whole:
			found = intValue(n)
		case v.Kind == wire.KindFloat || v.Kind == wire.KindDouble:
			found = floatValue(v.Value().Float)
		case v.Kind == wire.KindString || v.Kind == wire.KindBinary:
			found = value{kind: text, text: v.Data}
		case v.Kind != wire.KindVoid:
			found.kind = other
		}
		return false
	})
	return found
}
