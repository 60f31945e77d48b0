//go:build e2e && linux

package differential

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

var (
	firstDay = flag.Uint64("day", 1, "seed of the first bad day")
	days     = flag.Uint64("days", 9, "number of bad days; seven in a row have each fault once")
	programs = flag.Int("programs", 5, "number of programs that meet the fault of a day")
	longest  = flag.Duration("longest", 12*time.Second, "length of the longest fault, up to 40s; RabbitMQ gives up on a node after 45s")
)

// TestBadDays shows that brokerd keeps through a fault whatever RabbitMQ keeps.
func TestBadDays(t *testing.T) {
	dir := programDir(t)
	program, rabbit := filepath.Join(dir, "rabbitmq-server"), rabbitSite(t)
	testmust.Succeed(t, testproc.Build(t.Context(), "brokerd", program, "-tags", testproc.Checked))
	sites := [2]*site{rabbit, brokerdSite(t, newLogins(dir), program)}
	for seed := *firstDay; seed < *firstDay+*days; seed++ {
		d := newDay(seed, *programs, *longest)
		var broken error
		t.Run(fmt.Sprint("day=", seed), func(t *testing.T) {
			t.Logf("%s of node %d for %v", d.name, d.victim, d.length)
			logs := sites[1].watchLogs()
			if broken = d.live(t, sites); broken != nil || t.Failed() {
				t.Logf("the logs of brokerd:\n%s", logs())
			}
		})
		if broken != nil {
			t.Fatalf("day %d could not be finished: %v", seed, broken)
		}
	}
}

// routine matches the lines that the test's own setting up and leaving cause.
var routine = regexp.MustCompile(`.*msg="(admin change|client closed the connection).*\n`)

// watchLogs returns a function that returns what the nodes have logged since.
func (s *site) watchLogs() func() string {
	var offsets [len(s.nodes)]int
	for i, n := range s.nodes {
		offsets[i] = len(n.Log(0))
	}
	return func() (text string) {
		for i, n := range s.nodes {
			text += fmt.Sprintf("node %d:\n%s", i, routine.ReplaceAllString(n.Log(offsets[i]), ""))
		}
		return text
	}
}

// together runs f for all items at the same time, and returns the failures.
func together[T any](items []T, f func(int, T)) error {
	var all sync.WaitGroup
	errs := make([]error, len(items))
	for i, item := range items {
		all.Go(func() { errs[i] = new(side).try(func(*side) { f(i, item) }) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// live runs the day on RabbitMQ and brokerd, and compares them. An error leaves the sites unusable.
func (d *day) live(t *testing.T, sites [2]*site) error {
	ctx, cancel := context.WithTimeout(t.Context(), d.length+3*slowStart)
	defer cancel()
	var all [2][]*clients
	var lengths [2]time.Duration
	onBoth := func(f func(int, *site)) error {
		return together(sites[:], func(i int, s *site) {
			if err := new(side).try(func(*side) { f(i, s) }); err != nil {
				check(fmt.Errorf("%s: %w", s.name, err))
			}
		})
	}
	// Setting up is costly, so it ends on both sites before the fault begins on either.
	if err := onBoth(func(i int, s *site) {
		s.awaitHealth(ctx)
		for _, p := range d.plans {
			all[i] = append(all[i], &clients{plan: p, site: s, ctx: ctx})
		}
		check(together(all[i], func(_ int, c *clients) { c.setUp() }))
	}); err != nil {
		return err
	}
	if err := onBoth(func(i int, s *site) {
		lengths[i] = d.strike(t, s, all[i])
		s.awaitHealth(ctx)
		check(together(all[i], func(_ int, c *clients) { c.carryOn() }))
	}); err != nil {
		return err
	}
	if err := d.compare(t, all, lengths[1]); err != nil {
		return err
	}
	cancel()
	return onBoth(func(_ int, s *site) {
		for _, p := range d.plans {
			(&side{broker: s.nodes[0].broker, vhost: p.vhost}).call("guest", "DELETE", "vhosts/~", nil)
		}
	})
}

// strike lets the clients work through the fault, and returns how long that has lasted.
func (d *day) strike(t *testing.T, s *site, all []*clients) time.Duration {
	var publishing, declaring sync.WaitGroup
	defer declaring.Wait()
	defer publishing.Wait()
	publish := func() {
		for _, c := range all {
			publishing.Go(func() { c.publish("during", d.length) })
		}
	}
	if d.effect != ends {
		publish()
	}
	begin := time.Now()
	d.set(s, d.victim, true)
	end := time.Now().Add(d.length)
	if d.effect == ends {
		time.Sleep(time.Second) // the other nodes see their connections end
		publish()
	}
	for _, c := range all {
		declaring.Go(func() {
			if err := c.declareLate(); err != nil {
				t.Logf("%s, %s: a declare during the fault has failed: %v", s.name, c.vhost, err)
			}
		})
	}
	publishing.Wait()
	time.Sleep(time.Until(end))
	d.set(s, d.victim, false)
	return time.Since(begin)
}

// compare first takes stock of RabbitMQ, and then gives brokerd time to show the same. A slow
// machine can therefore shorten the list of RabbitMQ, but not that of brokerd.
func (d *day) compare(t *testing.T, all [2][]*clients, length time.Duration) error {
	models, lost := make([]assets, len(d.plans)), make([][]string, len(d.plans))
	if err := together(d.plans, func(i int, p *plan) {
		rabbit, brokerd := all[0][i], all[1][i]
		if !poll(func() bool { _, complete := rabbit.kept(); return complete }) {
			t.Logf("%s: RabbitMQ has not delivered all messages that were sent after the fault", p.vhost)
		}
		models[i], _ = rabbit.kept()
		poll(func() bool {
			kept, complete := brokerd.kept()
			brokerd.describe(models[i])
			lost[i] = losses(models[i], kept)
			return complete && lost[i] == nil
		})
	}); err != nil {
		return err
	}
	counts := map[string]int{}
	for i, p := range d.plans {
		for a := range models[i] {
			counts[a.what]++
		}
		if lost[i] != nil {
			t.Errorf("%s: after %v, RabbitMQ has kept and brokerd has lost:\n%s\nqueues: %+v\npublishers: %+v",
				p.vhost, length.Round(time.Second/10), strings.Join(lost[i], "\n"), p.queues, p.publishers)
		}
	}
	t.Logf("RabbitMQ has kept %v", counts)
	for _, what := range []string{"connection", "queue", "binding", "message"} {
		if counts[what] == 0 {
			t.Errorf("RabbitMQ has kept no %s, so the day shows nothing", what)
		}
	}
	return nil
}
