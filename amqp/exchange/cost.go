package exchange

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/wire"
)

// MaxCriteria bounds the values in the arguments of a binding to a headers exchange. With x-match
// "any", the work for a message can grow with their square.
const MaxCriteria = 1000

// criterionBytes is the size of a criterion with its entry in the index.
const criterionBytes = 256

// CompiledSize estimates the bytes that a table of any type makes of a binding's arguments, beside
// copies of their text.
func CompiledSize(arguments []byte) int {
	return criterionBytes*wire.CountValues(arguments) + selectorCost(arguments).Bytes
}

// CheckCost returns an error if a binding with these encoded arguments makes too much work for each
// message.
func (t *Type) CheckCost(arguments []byte) error {
	switch t.table(nil).(type) {
	case headers:
		if n := wire.CountValues(arguments); n > MaxCriteria {
			return fmt.Errorf("it compares %d values, want at most %d", n, MaxCriteria)
		}
	case selectors:
		return selectorCost(arguments).Check()
	}
	return nil
}

func selectorCost(arguments []byte) filter.Cost {
	source := fieldOf(arguments, selectorArgument).Data
	if len(source) == 0 {
		return filter.Cost{}
	}
	s, _ := filter.CompileSelector(string(source)) // an invalid one costs nothing
	return s.Cost
}
