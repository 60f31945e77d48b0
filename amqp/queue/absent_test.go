package queue

import (
	"errors"
	"testing"
)

func TestLostConsumersCountAsUse(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lost, returning int
		exclusive       bool // a new exclusive consumer comes and goes
		want            error
	}{
		"none returns":       {lost: 1, want: ErrInUse},
		"one of two returns": {lost: 2, returning: 1, want: ErrInUse},
		"all return":         {lost: 2, returning: 2},
		"another takes over": {lost: 1, exclusive: true},
	} {
		q := New(Options{ID: 1, Log: newScriptLog(), Host: Host{InOutage: func() bool { return true }}})
		visit := func(c *Consumer, lost bool) {
			c.Receiver = newSink()
			if err := q.Consume(c); err != nil {
				t.Fatal(err)
			}
			c.Lost.Store(lost)
			q.Cancel(c)
		}
		for range c.lost {
			visit(&Consumer{}, true)
		}
		for range c.returning {
			visit(&Consumer{Returning: true}, false)
		}
		if c.exclusive {
			visit(&Consumer{Exclusive: true}, false)
		}
		if _, err := q.PrepareDelete(true, false); !errors.Is(err, c.want) {
			t.Errorf("%s: a deletion if unused gives %v, want %v", name, err, c.want)
		}
		q.Drop()
	}
}
