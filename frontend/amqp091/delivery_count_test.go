package amqp091

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestAppendCounted(t *testing.T) {
	own := wire.Field{Name: "own", Value: wire.ArrayValue(wire.String("a"), wire.Void())}
	count := wire.Field{Name: deliveryCountHeader, Value: wire.Int64(7)}
	stale := wire.Field{Name: deliveryCountHeader, Value: wire.String("republished")}
	for _, c := range []struct {
		in   wire.Properties
		want wire.Table
	}{
		{wire.Properties{}, wire.Table{count}},
		{wire.Properties{ContentEncoding: "gzip", Priority: 3}, wire.Table{count}},
		{wire.Properties{ContentType: "a", ContentEncoding: "b", Headers: wire.Table{own}, AppID: "c"}, wire.Table{own, count}},
		{wire.Properties{Headers: wire.Table{stale, own, stale}}, wire.Table{own, count}},
	} {
		in, got := c.in.Append(nil), make([]byte, 0, 200)
		allocs := testing.AllocsPerRun(10, func() { got = appendCounted(got[:0], in, deliveryCountHeader, 7) })
		c.in.Headers = c.want
		if want := c.in.Append(nil); !bytes.Equal(got, want) || allocs > 0 {
			t.Errorf("got %q with %v allocations, want %q with none", got, allocs, want)
		}
	}
}
