package exchange

import (
	"github.com/brokerd/brokerd/amqp/exchange/pmap"
	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/wire"
)

// selectorArgument is the binding argument that holds a filter.Selector.
const selectorArgument = "rjms_erlang_selector"

// selectors routes to the bindings whose selector accepts the headers. Keys do not matter: a JMS
// client binds the exchange to its topic.
type selectors struct {
	bySource pmap.Strings[*selection]
	n        int
}

// selection is a selector with all destinations that use it.
type selection struct {
	selector filter.Selector
	to       set
}

func (t selectors) Len() int     { return t.n }
func (t selectors) Basis() Basis { return ByMessage }

func (t selectors) With(b Binding) Table {
	source := string(fieldOf(b.Arguments, selectorArgument).Data)
	s, ok := t.bySource.Get(source)
	if !ok {
		s = new(selection)
		s.selector, _ = filter.CompileSelector(source) // an invalid one selects nothing
	}
	return selectors{t.bySource.With(source, &selection{s.selector, s.to.with(b.To)}), t.n + 1}
}

func (t selectors) Without(b Binding) Table {
	source := string(fieldOf(b.Arguments, selectorArgument).Data)
	s, ok := t.bySource.Get(source)
	if !ok || !s.to.has(b.To.ID()) {
		return t
	}
	if rest, _ := s.to.without(b.To.ID()); !rest.empty() {
		return selectors{t.bySource.With(source, &selection{s.selector, rest}), t.n - 1}
	}
	return selectors{t.bySource.Without(source), t.n - 1}
}

func (t selectors) Match(buf []Destination, m *Message) []Destination {
	t.bySource.Each(func(_ string, s *selection) bool {
		if s.selector.Match(m.Headers) {
			buf = s.to.appendTo(buf)
		}
		return true
	})
	return buf
}

func checkSelector(_ string, arguments wire.Table) error {
	source, _ := arguments.Get(selectorArgument)
	if _, err := filter.CompileSelector(source.Str); err != nil {
		return wire.Errorf(wire.PreconditionFailed, "invalid JMS selector in %s: %v", selectorArgument, err)
	}
	return nil
}
