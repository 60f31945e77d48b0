package filter

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// Limits of a filter set. None is below RabbitMQ's.
const (
	MaxFilters = 8       // entries of the set
	MaxFields  = 16      // entries of a property filter
	MaxLength  = 4096    // characters of an expression
	MaxTokens  = 1000    // names, constants and operators of an expression
	MaxDepth   = 200     // nested parentheses and prefix operators
	MaxSteps   = 1 << 20 // characters that one LIKE compares before its result is unknown
)

// Filter is a compiled filter set.
type Filter struct {
	Cost       Cost
	conditions []expression
}

// expression computes a value from a message.
type expression func(*wire10.Message) value

// Compile reads the filter set of a source, which is a map or null. The descriptor of an entry
// decides its type, whatever its key is. The result does not point into set.
func Compile(set wire10.Value) (*Filter, error) {
	it := set.Items()
	if k := set.Kind(); k != wire10.Map && k != wire10.Null || it.Len() > 2*MaxFilters {
		return nil, fmt.Errorf("a filter set must be a map of at most %d filters", MaxFilters)
	}
	f := new(Filter)
	for it.Len() > 0 {
		key, v := it.Next(), it.Next()
		if err := f.add(v.Described()); err != nil {
			return nil, fmt.Errorf("filter %.60q: %w", key.Bytes(), err)
		}
	}
	return f, nil
}

func (f *Filter) add(descriptor, v wire10.Value) error {
	is := func(name string, code uint64) bool {
		return string(descriptor.Bytes()) == name || descriptor.Uint() == code
	}
	switch jms := is("apache.org:selector-filter:string", 0x468c_0000_0004); {
	case jms || is("amqp:sql-filter", 0x120):
		if !v.IsText() && v.Kind() != wire10.Binary { // Proton's Python binding may send bytes
			return errors.New("the expression must be a string")
		}
		e, err := parse(string(v.Bytes()), jms, &f.Cost)
		f.conditions = append(f.conditions, e)
		return err
	case is("amqp:properties-filter", 0x173):
		return f.addFields(v, property)
	case is("amqp:application-properties-filter", 0x174):
		return f.addFields(v, applicationProperty)
	case descriptor.Kind() == wire10.Null && v.Kind() == wire10.Null: // the same as no entry
		return nil
	}
	return errors.New("this type of filter is not supported")
}

// addFields adds a property filter. field returns nil for an unknown name.
func (f *Filter) addFields(fields wire10.Value, field func(name string) expression) error {
	it := fields.Items()
	if fields.Kind() != wire10.Map || it.Len() > 2*MaxFields {
		return fmt.Errorf("it must be a map of at most %d fields", MaxFields)
	}
	for it.Len() > 0 {
		key, v := it.Next(), it.Next()
		get := field(string(key.Bytes()))
		switch {
		case get == nil || !key.IsText():
			return fmt.Errorf("a message has no field %.60q", key.Bytes())
		case v.Kind() >= wire10.List:
			return fmt.Errorf("field %.60q must have a simple value", key.Bytes())
		case v.Kind() != wire10.Null: // null matches anything
			f.conditions = append(f.conditions, fieldMatches(get, v))
			f.Cost.lookups++
			f.Cost.Bytes += termBytes + len(key.Bytes()) + len(v.Bytes())
		}
	}
	return nil
}

// fieldMatches compares a field with a reference value. A string may start with a modifier.
func fieldMatches(get expression, reference wire10.Value) expression {
	want, test := valueOf(reference), bytes.Equal
	switch want.text = bytes.Clone(want.text); {
	case !reference.IsText():
		return func(m *wire10.Message) value { return compare("=", get(m), want) }
	case bytes.HasPrefix(want.text, []byte("&p:")):
		want.text, test = want.text[3:], bytes.HasPrefix
	case bytes.HasPrefix(want.text, []byte("&s:")):
		want.text, test = want.text[3:], bytes.HasSuffix
	case bytes.HasPrefix(want.text, []byte("&&")):
		want.text = want.text[1:]
	}
	return func(m *wire10.Message) value {
		v := get(m)
		return truth(v.kind == text && test(v.text, want.text))
	}
}

// Match reports whether all filters of the set select m. A nil Filter selects every message.
func (f *Filter) Match(m *wire10.Message) bool {
	for i := 0; f != nil && i < len(f.conditions); i++ {
		if !f.conditions[i](m).is(true) {
			return false
		}
	}
	return true
}
