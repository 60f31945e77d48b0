package definitions

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// TestConvertedQueue: what is exported of a queue that has another type than it was declared with
// can be imported.
func TestConvertedQueue(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{"quorum": "classic", "classic": "quorum"} {
		args := wire.Table{{Name: queueType, Value: wire.String(from)}, {Name: "x-max-length", Value: wire.Int64(5)}}
		if from == "quorum" {
			args = append(args, wire.Field{Name: "x-quorum-initial-group-size", Value: wire.Int64(5)})
		}
		q := &queue{Queue: meta.Queue{VHost: "/", Name: "q", Type: to, Durable: true, Arguments: args.Encode()}}
		file := append(q.appendJSON([]byte(`{"vhosts":[{"name":"/"}],"queues":[`), true), "]}"...)
		d, err := Parse(t.Context(), file, "exported")
		if err != nil {
			t.Errorf("from %s to %s: %v\n%s", from, to, err, file)
			continue
		}
		if got := d.items[Queues][0].(*queue); got.Type != to {
			t.Errorf("from %s to %s: imported as %s", from, to, got.Type)
		}
	}
}

// A file that names no type fits a queue of any type, also after a conversion.
func TestFileWithoutTypeFitsConvertedQueue(t *testing.T) {
	t.Parallel()
	d := mustParse(t, []byte(`{"queues":[{"vhost":"/","name":"q","durable":true}]}`), "untyped")
	for _, c := range []struct {
		declared wire.Table
		is       string
	}{
		{nil, "quorum"},
		{wire.Table{{Name: queueType, Value: wire.String("classic")}}, "quorum"},
		{wire.Table{{Name: queueType, Value: wire.String("quorum")}}, "classic"},
	} {
		have := &queue{Queue: meta.Queue{VHost: "/", Name: "q", Type: c.is, Durable: true, Arguments: c.declared.Encode()}}
		if step := compare(nil, have, d.items[Queues][0]); step.Action != Unchanged {
			t.Errorf("a %s queue that was declared with %v: %v", c.is, c.declared, &step)
		}
	}
}
