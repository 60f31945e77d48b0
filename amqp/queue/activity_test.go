package queue

import (
	"fmt"
	"testing"
)

// TestActivity follows who gets the messages of a queue, by the activities of the consumers and by
// the tag that the queue names.
func TestActivity(t *testing.T) {
	names := map[Activity]string{Up: "up", SingleActive: "single_active", Waiting: "waiting"}
	for _, c := range []struct {
		name string
		Options
		consumers []Consumer
		want      []string // after all have come, and then after each has left
	}{
		{"shared", Options{}, []Consumer{{Tag: "a"}, {Tag: "b"}}, []string{"a up, b up, ", "b up, ", ""}},
		{"exclusive", Options{}, []Consumer{{Tag: "a", Exclusive: true}}, []string{"a up, exclusive a", ""}},
		{"single active", Options{SingleActive: true}, []Consumer{{Tag: "a"}, {Tag: "b"}, {Tag: "c"}},
			[]string{"a single_active, b waiting, c waiting, single active a", "b single_active, c waiting, single active b", "c single_active, single active c", ""}},
		{"one that was active before comes second", Options{SingleActive: true, Replicated: true}, []Consumer{{Tag: "a", Returning: true}, {Tag: "b", Returning: true, Served: true}},
			[]string{"a waiting, b single_active, single active b", "b single_active, single active b", ""}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.ID, c.Log = 1, newScriptLog()
			q := New(c.Options)
			defer q.Drop()
			for i := range c.consumers {
				c.consumers[i].Receiver = newSink()
				if err := q.Consume(&c.consumers[i]); err != nil {
					t.Fatal(err)
				}
			}
			for left, want := range c.want {
				got := ""
				for i := range c.consumers[left:] {
					k := &c.consumers[left+i]
					got += fmt.Sprintf("%s %s, ", k.Tag, names[k.Activity()])
				}
				exclusive, single := q.Holders()
				if exclusive != "" {
					got += "exclusive " + exclusive
				}
				if single != "" {
					got += "single active " + single
				}
				if got != want {
					t.Errorf("after %d have left: %q, want %q", left, got, want)
				}
				if left < len(c.consumers) {
					q.Cancel(&c.consumers[left])
				}
			}
		})
	}
}
