package clock

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const hour = time.Hour

// nodes are the clocks of a cluster on fake time. One that is down is nil.
type nodes []*Clock

func wrongBy(d time.Duration) *Clock {
	system := new(System)
	system.Turn(d)
	return New(system)
}

func (all nodes) poll(c *Clock) Poll {
	p := Poll{Voters: len(all), Votes: true}
	for _, other := range all {
		if other != nil && other != c {
			p.Readings = append(p.Readings, Reading{other.Report(), time.Now(), time.Now()})
		}
	}
	return p
}

func (all nodes) up() nodes {
	return slices.DeleteFunc(slices.Clone(all), func(c *Clock) bool { return c == nil })
}

// begin starts the nodes that have not begun. Their data is a minute old.
func (all nodes) begin() nodes {
	for _, c := range all.up() {
		if !c.Report().Begun {
			c.Begin(all.poll(c), true, time.Now().Add(-time.Minute))
		}
	}
	return all
}

func (all nodes) run(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		for _, c := range all.up() {
			c.Review(all.poll(c))
		}
	}
}

func (all nodes) turn(d time.Duration) {
	for _, c := range all {
		c.system.Turn(d)
	}
}

func (all nodes) expect(t *testing.T, when string, ahead time.Duration) {
	t.Helper()
	for i, c := range all.up() {
		if got := time.Until(c.Time()); got != ahead {
			t.Errorf("%s, node %d is %v ahead, want %v", when, i, got, ahead)
		}
	}
}

func threeRight() nodes { return nodes{wrongBy(0), wrongBy(0), wrongBy(0)}.begin() }

// bothWays runs a test with an error of two hours in each direction.
func bothWays(t *testing.T, test func(t *testing.T, wrong time.Duration)) {
	for _, wrong := range []time.Duration{2 * hour, -2 * hour} {
		synctest.Test(t, func(t *testing.T) { test(t, wrong) })
	}
}

func TestMinorityIsIgnored(t *testing.T) {
	bothWays(t, func(t *testing.T, wrong time.Duration) {
		all := nodes{wrongBy(wrong), wrongBy(0), wrongBy(0)}.begin()
		all.expect(t, "at the start", 0)
		for _, left := range []nodes{all, {all[0], all[1], nil}, {all[0], nil, nil}} {
			left.run(2 * Patience)
			left.expect(t, "later", 0)
		}
		if got := all[0].Skew(); got != wrong {
			t.Errorf("the skew is %v, want %v", got, wrong)
		}
		nodes{all[0], wrongBy(0), nil}.begin().expect(t, "after a start beside the wrong clock", 0)
		nodes{wrongBy(wrong), wrongBy(wrong), all[2]}.begin().expect(t, "after two starts beside a running node", 0)
	})
}

func TestMajorityIsFollowedAfterPatience(t *testing.T) {
	bothWays(t, func(t *testing.T, wrong time.Duration) {
		for _, all := range []nodes{threeRight(), nodes{wrongBy(0)}.begin()} {
			most := all[:len(all)/2+1]
			for range 2 {
				most.turn(wrong)
				all.run(Patience - time.Second)
				all.expect(t, "during a passing jump", 0)
				most.turn(-wrong)
				all.run(time.Second)
			}
			most.turn(wrong)
			all.run(Patience + time.Second)
			all.expect(t, "after a lasting jump", wrong)
			most.turn(-wrong)
			all.run(Patience + time.Second)
			all.expect(t, "after its correction", 0)
		}
	})
}

func TestTieAtTheStart(t *testing.T) {
	bothWays(t, func(t *testing.T, wrong time.Duration) {
		c := wrongBy(wrong)
		if c.Begin(nodes{c, nil, nil}.poll(c), true, time.Time{}) {
			t.Error("a node has begun without a majority")
		}
		all := nodes{c, wrongBy(0), nil}
		if c.Begin(all.poll(c), false, time.Time{}) {
			t.Error("a node has not waited for the third")
		}
		all.begin().expect(t, "after a tie", 0)
	})
}

// A virtual machine that was paused has lost time on both of its clocks.
func TestPausedNodeCatchesUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, all := range []nodes{threeRight(), {nil, threeRight()[0], nil}} {
			all[0] = nodes{wrongBy(-hour)}.begin()[0]
			all.run(time.Second)
			all.expect(t, "after one poll", 0)
		}
	})
}

func TestSkippedTimeAgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, ttl := threeRight(), hour.Milliseconds()
		began, stamp := time.Now(), all[0].Now()
		for _, step := range []time.Duration{5 * hour, 3 * hour, -4 * hour, -4 * hour} {
			all.turn(step)
			all.run(2 * Patience)
			all[1] = New(all[1].system) // a restart
			age := time.Since(began).Milliseconds()
			for i, c := range all.begin() {
				old, fresh := c.Left(stamp, stamp+ttl), c.Left(c.Now(), c.Now()+ttl)
				if old != ttl-age || fresh != ttl || c.Ago(age) != stamp {
					t.Errorf("node %d, after a step of %v: %d and %d ms are left, want %d and %d; Ago is off by %d",
						i, step, old, fresh, ttl-age, ttl, c.Ago(age)-stamp)
				}
			}
		}
	})
}

func TestDelayIsNoSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := threeRight()
		p := all.poll(all[0])
		time.Sleep(hour)
		for i := range p.Readings {
			p.Readings[i].Answered = time.Now()
		}
		all[0].Review(p)
		all.expect(t, "after late answers", 0)
	})
}

func TestCorrectionAmongOlderNodesDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := nodes{wrongBy(-time.Hour)}
		one.turn(time.Hour)
		one[0].Review(Poll{Voters: 1, Votes: true, Unasked: true})
		one.expect(t, "after the correction", 0)
	})
}

func TestAdjustmentDoesNotGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := threeRight()
		all.turn(-Tolerance)
		all.run(time.Second)
		all.expect(t, "at the adjustment", 0)
		all.run(time.Second)
		all.expect(t, "after it", -Tolerance)
	})
}

func BenchmarkNow(b *testing.B) {
	c := New(nil)
	for b.Loop() {
		c.Now()
	}
}
