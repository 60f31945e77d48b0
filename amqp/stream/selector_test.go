package stream

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

func TestFilterExpression(t *testing.T) {
	where := func(sql string, values ...string) queue.Filter {
		b, start := wire10.Begin(nil)
		b = wire10.AppendString(wire10.AppendDescriptor(wire10.AppendSymbol(b, "f"), 0x120), sql)
		return queue.Filter{Values: values, Expression: wire10.EndMap(b, start)}
	}
	inWorld(t, func(w *world) {
		urgent := block.Record{Properties: (&wire.Properties{Priority: 9}).Append(nil), Body: []byte("b")}
		w.put(plain("a/red"), urgent, packed("", 0, "c+d", "e/red"), urgent)
		for want, f := range map[string]queue.Filter{"1:b 5:b": where("h.priority > 4"),
			"0:a 2:c 3:d 4:e": where("h.priority = 4"), "0:a 4:e": where("h.priority = 4", "red")} {
			w.equal("selected", w.consume(queue.Reading{From: fromFirst, Filter: f}, plenty).got(), want)
		}
		_, err := w.try(Request{Op: OpRead, Filter: where("(")})
		w.equal("a malformed filter is refused", err != nil, true)
	})
}
