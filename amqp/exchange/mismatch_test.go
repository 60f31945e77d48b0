package exchange

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestMismatches(t *testing.T) {
	v := func(value wire.Value) wire.Table { return wire.Table{{Name: "v", Value: value}} }
	two := v(wire.Int32(2))
	either := append(wire.Table{{Name: xMatch, Value: wire.String("any")}, {Name: "w", Value: wire.Void()}}, two...)
	for _, c := range []struct {
		arguments, headers wire.Table
		want               string
	}{
		{two, v(wire.Double(2)), "[]"},
		{two, v(wire.Int64(3)), "[header 'v' has another value]"},
		{two, v(wire.String("3")), "[header 'v' is a string, but the binding wants a number]"},
		{v(wire.String("true")), v(wire.Bool(true)), "[header 'v' differs only in its type: it is a boolean, but the binding wants a string]"},
		{either, two, "[]"},
		{either, nil, "[header 'w' is missing header 'v' is missing]"},
	} {
		if got := fmt.Sprint(Mismatches(c.arguments.Encode(), c.headers.Encode())); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
