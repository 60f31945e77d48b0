package perf

import (
	"os"
	"runtime"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestServiceMessagesDiffer(t *testing.T) {
	t.Parallel()
	o := FindScenario("services").Options()
	p := newProducer(&run{o: &o, topology: newTopology(&o)}, 0, 1, maxFrame)
	seen := map[string]bool{}
	for range 2 * o.Queues {
		frames := p.patch(0)
		for range 2 { // the method with the routing key, and the properties
			f, n, err := wire.ParseFrame(frames, maxFrame)
			if err != nil || seen[string(f.Payload)] {
				t.Fatalf("frame %q is malformed or repeated: %v", f.Payload, err)
			}
			seen[string(f.Payload)], frames = true, frames[n:]
		}
	}
}

func TestIrregularSchedule(t *testing.T) {
	t.Parallel()
	s, gaps := &schedule{interval: 1e6, seed: 1}, map[int64]bool{}
	for i := range int64(100) {
		if at := s.at(i); at/1e6 != i || s.due(at) != i+1 || s.due(at-1) != i {
			t.Fatalf("message %d is due at %d, as number %d", i, at, s.due(at))
		}
		gaps[s.at(i+1)-s.at(i)] = true
	}
	if len(gaps) < 90 {
		t.Errorf("%d different gaps among 100", len(gaps))
	}
}

func TestBrokerUsage(t *testing.T) {
	t.Parallel()
	if readBrokerUsage([]int{-1}).err == nil {
		t.Error("a process that does not exist is measured")
	}
	if runtime.GOOS != "linux" {
		return
	}
	seconds := func() float64 { user, system := processTimes(); return (user + system).Seconds() }
	for seconds() < 0.1 {
		runtime.Gosched()
	}
	before, u := seconds(), readBrokerUsage([]int{os.Getpid()})
	if after := seconds(); u.err != nil || u.seconds < before-0.05 || u.seconds > after+0.05 {
		t.Errorf("%+v, want %v to %v seconds", u, before, after)
	}
}
