package mqttstore

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestOnlyIndependentOpsOverlap(t *testing.T) {
	t.Parallel()
	retain := func(topic string, client uint64) op {
		return op{Kind: opRetain, Topic: topic, Record: record("x"), By: Author{Client: client}}
	}
	write := func(session uint64) op { return op{Kind: opWrite, Write: Write{Session: session}} }
	large := retain("a", 1)
	large.Record = record(string(make([]byte, requestLen)))
	var crowd []op
	for client := range uint64(100) {
		crowd = append(crowd, retain(fmt.Sprint(client), client+1))
	}
	for name, c := range map[string]struct {
		ops           []op
		atOnce, inAll int // requests
	}{
		"two devices":        {[]op{retain("a", 1), retain("b", 2)}, 2, 2},
		"two sessions":       {[]op{write(1), write(2)}, 2, 2},
		"one device":         {[]op{retain("a", 1), retain("b", 1)}, 1, 2},
		"one topic":          {[]op{retain("a", 1), retain("a", 2)}, 1, 2},
		"one session":        {[]op{write(1), write(1)}, 1, 2},
		"an operator":        {[]op{retain("a", 1), retain("b", 0)}, 1, 2},
		"a read in between":  {[]op{retain("a", 1), {Kind: opMatch}, retain("b", 2)}, 1, 2},
		"after a will":       {[]op{{Kind: opRevokeWill}, retain("a", 1)}, 1, 2},
		"after a large body": {[]op{large, retain("b", 2)}, 1, 2},
		"a crowd":            {crowd, maxRequests, maxRequests + 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := lead(t, new(recorder), nil)
			way := &distant{leader: func() *Engine { return e }, open: make(chan struct{})}
			node := NewClient(way, nil)
			var answers atomic.Int32
			for _, o := range c.ops {
				node.submit("/", o, func(result, error) { answers.Add(1) })
				synctest.Wait()
			}
			atOnce := way.requests.Load()
			close(way.open)
			synctest.Wait()
			want(t, name+": requests at once", atOnce, c.atOnce)
			want(t, name+": requests in all", way.requests.Load(), c.inAll)
			want(t, name+": answers", answers.Load(), len(c.ops))
			want(t, name+": pipelines left", len(node.pipelines), 0)
		})
	}
}
