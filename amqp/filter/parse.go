package filter

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// parser descends through the operators, from the lowest precedence to the highest. After an error
// its results must not be evaluated.
type parser struct {
	scanner
	depth int
	cost  *Cost
}

// parse compiles an SQL filter or, with jms, a message selector, and adds to cost.
func parse(source string, jms bool, cost *Cost) (expression, error) {
	if utf8.RuneCountInString(source) > MaxLength || !utf8.ValidString(source) {
		return nil, fmt.Errorf("the expression must be UTF-8 of at most %d characters", MaxLength)
	}
	p := parser{scanner: scanner{source: source, jms: jms}, cost: cost}
	if p.next(); jms && p.token == tokenEnd { // an empty selector is none
		return constant(truth(true)), p.err
	}
	e := p.or()
	p.expect(tokenEnd)
	cost.Bytes += p.count*tokenBytes + len(source)*textBytes
	return e, p.err
}

func (p *parser) nested(rule func() expression) expression {
	if p.depth++; p.depth > MaxDepth {
		p.failf("the expression is nested deeper than %d levels", MaxDepth)
	}
	defer func() { p.depth-- }()
	return rule()
}

func (p *parser) or() expression {
	e := p.and()
	for p.accept("OR") {
		e = junction(true, e, p.and())
	}
	return e
}

func (p *parser) and() expression {
	e := p.not()
	for p.accept("AND") {
		e = junction(false, e, p.not())
	}
	return e
}

func (p *parser) not() expression {
	if p.accept("NOT") {
		return negation(p.nested(p.not))
	}
	return p.predicate()
}

func (p *parser) predicate() expression {
	e := p.sum()
	if op := p.token; strings.Trim(op, "<=>") == "" {
		p.next()
		return comparison(op, e, p.sum())
	}
	if p.accept("IS") {
		negated := p.accept("NOT")
		p.expect("NULL")
		return func(m *wire10.Message) value { return truth((e(m).kind == unknown) != negated) }
	}
	negated := p.accept("NOT")
	switch {
	case p.accept("LIKE"):
		e = p.like(e)
	case p.accept("IN"):
		e = p.in(e)
	case strings.EqualFold(p.text, "BETWEEN") && p.accept(tokenName): // RabbitMQ allows it as a name
		e = p.between(e)
	case negated:
		p.expect("LIKE, IN or BETWEEN")
	}
	if negated {
		return negation(e)
	}
	return e
}

func (p *parser) like(subject expression) expression {
	source, escape := p.expect(tokenString), []rune{noEscape}
	if p.accept("ESCAPE") {
		if escape = []rune(p.expect(tokenString)); len(escape) != 1 {
			p.failf("ESCAPE needs one character")
			return nil
		}
	}
	pattern, ok := newPattern(source, escape[0])
	if !ok {
		p.failf("the pattern ends in its escape character")
	}
	p.cost.addPattern(pattern)
	return func(m *wire10.Message) value { return pattern.match(subject(m)) }
}

func (p *parser) in(subject expression) expression {
	p.expect("(")
	list := []expression{p.sum()}
	for p.accept(",") {
		list = append(list, p.sum())
	}
	p.expect(")")
	return func(m *wire10.Message) value {
		v := subject(m)
		if v.kind == unknown {
			return v
		}
		return truth(slices.ContainsFunc(list, func(e expression) bool { return compare("=", v, e(m)).is(true) }))
	}
}

// between evaluates the subject only once. Otherwise nesting would take exponential time.
func (p *parser) between(subject expression) expression {
	low := p.sum()
	p.expect("AND")
	high := p.sum()
	return func(m *wire10.Message) value { return within(subject(m), low(m), high(m)) }
}

func within(v, low, high value) value {
	return join(false, compare(">=", v, low), compare("<=", v, high))
}

func (p *parser) sum() expression     { return p.chain(p.product, "+", "-") }
func (p *parser) product() expression { return p.chain(p.operand, "*", "/", "%") }

func (p *parser) chain(operand func() expression, operators ...string) expression {
	e := operand()
	for op := p.token; slices.Contains(operators, op); op = p.token {
		p.next()
		e = arithmetic(op[0], e, operand(), p.jms)
	}
	return e
}

func (p *parser) operand() expression {
	switch token, text, v := p.token, p.text, p.value; {
	case p.accept("+"), p.accept("-"):
		return arithmetic(token[0], constant(intValue(0)), p.nested(p.operand), p.jms)
	case p.accept("("):
		defer p.expect(")")
		return p.nested(p.or)
	case p.accept("TRUE"), p.accept("FALSE"):
		return constant(truth(token == "TRUE"))
	case p.accept(tokenString):
		return constant(textValue(text))
	case p.accept(tokenConstant):
		return constant(v)
	case token != tokenName:
		p.expect("a name or a constant")
		return nil
	}
	p.cost.lookups++
	e := fieldOf(p.text, p.jms)
	if e == nil {
		p.failf("a filter cannot use the field %.60q", p.text)
	}
	if strings.EqualFold(p.expect(tokenName), "UTC") && p.accept("(") {
		p.expect(")")
		return func(*wire10.Message) value { return intValue(time.Now().UnixMilli()) }
	}
	return e
}

func constant(v value) expression { return func(*wire10.Message) value { return v } }

func comparison(op string, a, b expression) expression {
	return func(m *wire10.Message) value { return compare(op, a(m), b(m)) }
}

func arithmetic(op byte, a, b expression, whole bool) expression {
	return func(m *wire10.Message) value { return calculate(op, a(m), b(m), whole) }
}

func negation(e expression) expression {
	return func(m *wire10.Message) value { return not(e(m)) }
}

func not(v value) value {
	if v.kind == boolean {
		return truth(v.is(false))
	}
	return value{}
}

// junction returns OR if a true operand decides the result, and AND if a false one does.
func junction(decisive bool, a, b expression) expression {
	return func(m *wire10.Message) value {
		v := a(m)
		if v.is(decisive) {
			return v
		}
		return join(decisive, v, b(m))
	}
}

func join(decisive bool, a, b value) value {
	switch {
	case a.is(decisive) || b.is(decisive):
		return truth(decisive)
	case a.kind == boolean && b.kind == boolean:
		return a
	}
	return value{}
}
