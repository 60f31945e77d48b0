package exchange

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Mismatch is an argument of a binding of a headers exchange that a message does not meet. It holds no
// value, and no name that only the message has.
type Mismatch struct {
	Name      string
	Got, Want string // types in words; Got is empty if the header is missing
	OnlyType  bool   // the values read the same, such as "2" and 2
}

func (m Mismatch) String() string {
	switch {
	case m.Got == "":
		return fmt.Sprintf("header '%s' is missing", m.Name)
	case m.OnlyType:
		return fmt.Sprintf("header '%s' differs only in its type: it is %s, but the binding wants %s", m.Name, m.Got, m.Want)
	case m.Got != m.Want:
		return fmt.Sprintf("header '%s' is %s, but the binding wants %s", m.Name, m.Got, m.Want)
	}
	return fmt.Sprintf("header '%s' has another value", m.Name)
}

// Mismatches returns why headers do not match a binding with these arguments, or nil if they do. It is
// slow, and meant for operators.
func Mismatches(arguments, headers []byte) (list []Mismatch) {
	p := compile(Binding{Arguments: arguments})
	for _, c := range p.criteria {
		m, met := Mismatch{Name: c.name, Want: typeInWords(c.value.Kind)}, false
		_ = wire.WalkTable(headers, func(name []byte, v wire.RawValue) bool { // unreadable headers are missing
			if string(name) == c.name {
				m.Got, met = typeInWords(v.Kind), c.equals(v)
				m.OnlyType = m.Got != m.Want && spelt(c.value) != "" && spelt(c.value) == spelt(v.Value())
			}
			return m.Got == ""
		})
		if !met {
			list = append(list, m)
		} else if p.any {
			return nil
		}
	}
	return list
}

// typeInWords has one name for all kinds that criterion.equals compares with each other.
func typeInWords(k wire.Kind) string {
	switch k {
	case wire.KindString, wire.KindBinary:
		return "a string"
	case wire.KindBool:
		return "a boolean"
	case wire.KindDecimal:
		return "a decimal"
	case wire.KindTable:
		return "a table"
	case wire.KindArray:
		return "an array"
	case wire.KindVoid:
		return "void"
	}
	return "a number"
}

// spelt returns a string, a number or a boolean as text, and "" for other values.
func spelt(v wire.Value) string {
	if n, ok := number(v); ok {
		return fmt.Sprint(n)
	}
	switch v.Kind {
	case wire.KindBool:
		return fmt.Sprint(v.Int != 0)
	case wire.KindFloat, wire.KindDouble:
		return fmt.Sprint(v.Float)
	}
	return v.Str
}
