package undo

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/budget"
)

// stray passes messages to an exchange in the vhost of n. It reuses their memory, as a publisher does.
func (w *world) stray(n Name, exchange string, bodies ...string) Name {
	for _, body := range bodies {
		r := block.Record{Properties: []byte{0, 0}, Body: []byte(body)}
		w.KeepUnroutable(n.VHost, exchange, time.Hour, r)
		clear(r.Body)
	}
	return UnroutableOf(n.VHost, exchange)
}

func times(n int, body string) []string { return strings.Fields(strings.Repeat(body+" ", n)) }

func TestUnroutableMessagesWaitWithinTheirShare(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.declare("a", "q"), w.declare("b", "q")
		write(w, &w.down, true)
		flood := w.stray(a, "flood", times(2000, strings.Repeat("x", 1000))...)
		modest := w.stray(a, "modest", "1", "2")
		for i := range 100 {
			w.stray(a, fmt.Sprint(i), "x")
		}
		foreign := w.stray(b, "", "3")
		pass(time.Minute)
		w.stray(a, "flood", "x")
		w.equal("within the limit", w.unroutableBuffers.bytes < w.opts.UnroutableBytes(), true)
		w.equal("charged", w.opts.Budget.Used(budget.Unroutable), w.unroutableBuffers.bytes)
		w.equal("waiting", w.Waiting(modest.is, time.Now())[0].Messages, 2)

		write(w, &w.down, false)
		pass(time.Minute)
		w.equal("another exchange", w.contents(modest), "[1 2]")
		w.equal("another vhost", w.contents(foreign), "[3]")
		w.equal("a part of the flood", len(w.contents(flood)) > 200, true)
		kept, _, missed := w.Totals()
		w.equal("kept or missed", kept+missed, 2104)
		w.equal("memory", fmt.Sprint(w.unroutableBuffers.bytes, w.unroutableBuffers.byName, w.unroutableBuffers.byVHost), "0 map[] map[]")
		w.equal("charged", w.opts.Budget.Input(), 0)
	})
}

func TestAFloodOfUnroutableMessagesDisplacesNothing(t *testing.T) {
	for name, squeeze := range map[string]func(*world){
		"quota": func(w *world) { write(w, &w.allowances, map[string]int64{"a": 1000}) },
		"disk":  func(w *world) { write(w, &w.disk, Disk{Free: 3*800 + 7000, Floor: 800}) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				own, larger := w.declare("a", "q"), w.declare("b", "q")
				w.keep(own, Acknowledged, "1 2")
				w.keep(larger, Acknowledged, strings.Repeat("x ", 60))
				modest := w.stray(own, "modest", "3", "4")
				pass(time.Second)
				flood := w.stray(own, "flood", times(40, "x")...)
				pass(time.Second)
				squeeze(w)
				w.Watch()
				pass(20 * time.Second)
				w.equal("of the vhost", fmt.Sprint(w.contents(own), w.contents(modest)), "[1 2] [3 4]")
				w.equal("of a larger vhost", len(w.contents(larger)), 60)
				w.equal("of the flood", len(w.contents(flood)), 6)
			})
		})
	}
}

func TestUnroutableMessagesEndWithTheirVHost(t *testing.T) {
	inWorld(t, func(w *world) {
		write(w, &w.alarm, true)
		w.stray(w.declare("a", "q"), "x", "secret")
		w.propose(meta.DeleteVHost{Name: "a"})
		pass(time.Minute)
		w.equal("waiting", len(w.Waiting(anyName, time.Now())), 0)
		w.equal("bins", len(binsIn(w.opts.State(), anyName)), 0)
	})
}

func TestErasingRestoredMessagesLeavesNoGap(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.stray(w.declare("a", "q"), "x", "stays", "back", "back")
		pass(time.Second)
		back := Selection{Reasons: Reasons, Match: func(r *block.Record) bool { return string(r.Body) == "back" }}
		w.equal("restore", w.Restore(w.t.Context(), n, back, confirmAll), nil)
		write(w, &w.allowances, map[string]int64{"a": 0})
		w.Watch()
		pass(20 * time.Second)
		_, _, missed := w.Totals()
		w.equal("missed", missed, 1)
	})
}
