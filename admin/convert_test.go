package admin

import (
	"strings"
	"testing"

	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/wire"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestWrongValue names the field of a value that is wrong, in few words however deep it is.
func TestWrongValue(t *testing.T) {
	long := strings.Repeat("n", maxShort)
	for _, c := range []struct {
		name  string
		depth int
		field string
	}{{"a", 1, "arguments.a"}, {"a", 3, "arguments.a.a.a"}, {long, wire.MaxDepth, "arguments." + long}} {
		v := &adminv1.Value{Kind: &adminv1.Value_DecimalValue{DecimalValue: "wrong"}}
		var fields map[string]*adminv1.Value
		for range c.depth {
			fields = map[string]*adminv1.Value{c.name: v}
			v = &adminv1.Value{Kind: &adminv1.Value_TableValue{TableValue: &adminv1.Table{Fields: fields}}}
		}
		_, err := tableOf("arguments", fields)
		if got, _, _ := strings.Cut(status.Convert(err).Message(), ":"); got != c.field {
			t.Errorf("%d deep: %q, want %q", c.depth, got, c.field)
		}
	}
}
