//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

var (
	standbyFigures = flag.Bool("standby", false, "run TestStandbyFigures")
	standbyRate    = flag.Int("standby-rate", 300, "messages a second in TestStandbyFigures, over all queues")
	standbyIdle    = flag.String("standby-idle", "classic", "type of the idle queues that TestStandbyFigures adds")
)

const (
	standbyQueues  = 50
	standbyBacklog = 300 // messages of 1 KiB in each queue
)

// TestStandbyFigures prints what a standby costs, with three nodes a side. It asserts no figure.
func TestStandbyFigures(t *testing.T) {
	if !*standbyFigures {
		t.Skip("needs -standby")
	}
	program := *prebuilt
	if program == "" {
		program = goBuild(t, ".", "brokerd") // without the checks of invariants
	}
	t.Run("load", func(t *testing.T) { startRegionPair(t, program).measureLoad() })
	t.Run("dead", func(t *testing.T) { startRegionPair(t, program).measureDead() })
	t.Run("restarts", func(t *testing.T) { startRegionPair(t, program).measureRestarts() })
	t.Run("idle", func(t *testing.T) { startRegionPair(t, program).measureIdle() })
}

// regionPair is a region a with a backlog in quorum queues, and a region b that can follow it.
type regionPair struct {
	t         *testing.T
	a, b      *region
	queues    []*conveyor
	confirmed atomic.Int64
}

// conveyor is a queue of numbered messages with a constant backlog. One goroutine uses it at a time.
type conveyor struct {
	name string
	next uint32
	owed map[uint32]bool // confirmed and not yet consumed
}

// body returns the next message, which cannot be compressed.
func (c *conveyor) body() []byte {
	b := make([]byte, kib)
	_, _ = rand.Read(b) // it never fails
	c.next++
	binary.BigEndian.PutUint32(b, c.next)
	return b
}

func (c *conveyor) publish(ch *amqp.Channel) error {
	confirm, err := ch.PublishWithDeferredConfirm("", c.name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: c.body()})
	if err != nil || !confirm.Wait() {
		return cmp.Or(err, errors.New("a message was not confirmed"))
	}
	c.owed[c.next] = true
	return nil
}

func (c *conveyor) consume(deliveries <-chan amqp.Delivery) error {
	select {
	case d, ok := <-deliveries:
		if !ok {
			return amqp.ErrClosed
		}
		delete(c.owed, binary.BigEndian.Uint32(d.Body))
		return d.Ack(false)
	case <-time.After(patience):
		return fmt.Errorf("%s lacks %d confirmed messages", c.name, len(c.owed))
	}
}

func (c *conveyor) open(t *testing.T, conn *amqp.Connection, prefetch int) (*amqp.Channel, <-chan amqp.Delivery) {
	ch := openChannel(t, conn)
	testmust.Succeed(t, errors.Join(ch.Confirm(false), ch.Qos(prefetch, 0, false)))
	deliveries, err := ch.Consume(c.name, "", false, false, false, false, nil)
	testmust.Succeed(t, err)
	return ch, deliveries
}

func startRegionPair(t *testing.T, program string) *regionPair {
	ca := newAuthority(t, t.TempDir(), "regions")
	p := &regionPair{t: t, a: startRegion(ca, "a", program, 3), b: startRegion(ca, "b", program, 3)}
	publisher := newConfirmer(t, p.a.nodes[0].dial(), 1000)
	for i := range standbyQueues {
		c := &conveyor{name: fmt.Sprint("busy-", i), owed: map[uint32]bool{}}
		p.a.nodes[i%3].led(c.name, quorumQueue)
		p.queues = append(p.queues, c)
	}
	for _, c := range p.queues {
		depth(t, publisher.ch, c.name) // the publisher's node knows the queue
		for range standbyBacklog {
			publisher.publish(c.name, c.body())
			c.owed[c.next] = true
		}
	}
	publisher.flush()
	return p
}

// work publishes and consumes up to rate messages a second, with one confirm outstanding in each
// queue. stop returns an error that ended a client before.
func (p *regionPair) work(rate int) (stop func() error) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var clients sync.WaitGroup
	errs, gap := make([]error, len(p.queues)), time.Second/time.Duration(rate)
	conns := []*amqp.Connection{p.a.nodes[0].dial(), p.a.nodes[1].dial(), p.a.nodes[2].dial()}
	begin := time.Now()
	for i, c := range p.queues {
		ch, deliveries := c.open(p.t, conns[i%3], 10)
		clients.Go(func() {
			for turn := i; ctx.Err() == nil && errs[i] == nil; turn += len(p.queues) {
				time.Sleep(time.Until(begin.Add(time.Duration(turn) * gap)))
				if errs[i] = c.publish(ch); errs[i] == nil {
					p.confirmed.Add(1)
					errs[i] = c.consume(deliveries)
				}
			}
		})
	}
	return func() error {
		cancel()
		clients.Wait()
		for _, conn := range conns {
			closeQuietly(conn)
		}
		return cmp.Or(errs...)
	}
}

// switchOver times a switchover, calls after, and checks that b has all confirmed messages.
func (p *regionPair) switchOver(after func()) {
	begin := time.Now()
	p.b.ok(p.b.api().SwitchOver(p.t.Context(), &adminv1.SwitchOverRequest{}))
	took := time.Since(begin)
	after()
	conn := p.b.nodes[0].dial()
	publisher := newConfirmer(p.t, conn, len(p.queues))
	for _, c := range p.queues {
		publisher.publish(c.name, c.body())
	}
	publisher.flush()
	p.t.Logf("switchover: %.1f s; each busy queue has confirmed a message after %.1f s", took.Seconds(), time.Since(begin).Seconds())
	for _, c := range p.queues {
		for _, deliveries := c.open(p.t, conn, standbyBacklog); len(c.owed) > 0; {
			testmust.Succeed(p.t, c.consume(deliveries))
		}
	}
	p.t.Logf("none of %d confirmed messages is missing", p.confirmed.Load()+standbyQueues*standbyBacklog)
}

// passed returns the bytes between the regions so far, with those of TLS.
func (p *regionPair) passed() (n int64) {
	betweenRegions(p.a, p.b, func(proxy *testnet.Proxy) { n += proxy.Passed() })
	return n
}

// period prints figures of all the primary's nodes together, and returns their CPU time a second.
func (p *regionPair) period(what string, length time.Duration) time.Duration {
	var cpu time.Duration
	var resident, disk int64
	for _, m := range p.a.nodes {
		cpu -= m.cpu()
	}
	begin, confirmed, passed := time.Now(), p.confirmed.Load(), p.passed()
	time.Sleep(length)
	seconds := time.Since(begin).Seconds()
	confirmed, passed = p.confirmed.Load()-confirmed, p.passed()-passed
	for _, m := range p.a.nodes {
		cpu += m.cpu()
	}
	for _, m := range p.a.nodes {
		resident, disk = resident+m.memory().anon, disk+m.diskUsage()
	}
	p.t.Logf("%-18s %6.0f messages/s, %.3f cores, memory %d MiB, disk %d MiB, %.0f bytes/s between the regions",
		what+":", float64(confirmed)/seconds, cpu.Seconds()/seconds, resident/mib, disk/mib, float64(passed)/seconds)
	return time.Duration(float64(cpu) / seconds)
}

// catchUp prints the time and the bytes from the start of f until the standby has caught up.
func (p *regionPair) catchUp(what string, f func()) {
	begin, passed := time.Now(), p.passed()
	f()
	p.b.awaitCopy()
	n := (p.passed() - passed) / kib
	p.t.Logf("%s: %.1f s, %d KiB, %.1f%% of the backlog", what, time.Since(begin).Seconds(), n, 100*float64(n)/(standbyQueues*standbyBacklog))
}

func (p *regionPair) follow() {
	p.catchUp("first copy", func() { testmust.Succeed(p.t, p.b.tryFollow(p.a, p.b.ca)) })
}

// measureLoad also has periods before the pairing, since a primary keeps track of changes for a while
// after its standby is cut off.
func (p *regionPair) measureLoad() {
	const periods, length = 3, 7 * time.Second
	var unpaired, with, without, lags []time.Duration
	stop := p.work(*standbyRate)
	p.period("warm-up", 3*time.Second)
	for range periods {
		unpaired = append(unpaired, p.period("no standby", length))
	}
	p.follow()
	for range periods {
		betweenRegions(p.a, p.b, (*testnet.Proxy).Cut)
		without = append(without, p.period("standby cut off", length))
		p.catchUp("catching up", func() { betweenRegions(p.a, p.b, (*testnet.Proxy).Mend) })
		p.b.awaitCopy()
		sampled := sample(p.t, 130*time.Millisecond, func() {
			answer, err := p.b.api().GetStandby(p.t.Context(), &adminv1.GetStandbyRequest{})
			until := answer.GetStandby().GetCompleteUntil()
			if until == nil {
				p.t.Errorf("the copy is not complete: status %v, error %v", answer, err)
			}
			lags = append(lags, time.Since(until.AsTime()))
		})
		with = append(with, p.period("standby follows", length))
		sampled()
	}
	median := func(list []time.Duration) float64 { return quartiles(list)[1].Seconds() }
	p.t.Logf("lag: median %.1f s, maximum %.1f s", median(lags), slices.Max(lags).Seconds())
	p.t.Logf("median cores of the primary: %.3f with the standby, %.3f cut off (ratio %.2f), %.3f before the pairing (ratio %.2f)",
		median(with), median(without), median(with)/median(without), median(unpaired), median(with)/median(unpaired))
	testmust.Succeed(p.t, stop())
	stop = p.work(*standbyRate)
	p.b.awaitCopy()
	p.switchOver(func() { _ = stop() }) // the old primary has closed its clients
}

// measureDead runs the primary as fast as it confirms, without a standby at both ends for comparison.
func (p *regionPair) measureDead() {
	flatOut := func(what string, periods int) {
		stop := p.work(1_000_000)
		for range periods {
			p.period(what, 7*time.Second)
		}
		testmust.Succeed(p.t, stop())
	}
	flatOut("no standby", 2)
	p.follow()
	betweenRegions(p.a, p.b, func(proxy *testnet.Proxy) { proxy.Throttle(32 * kib) })
	flatOut("standby throttled", 2)
	p.catchUp("catching up", func() { betweenRegions(p.a, p.b, func(proxy *testnet.Proxy) { proxy.Throttle(0) }) })
	for _, m := range p.b.nodes {
		m.pause()
	}
	flatOut("standby stopped", size(3, 12))
	for _, m := range p.b.nodes {
		m.kill()
	}
	p.a.ok(p.a.api().DetachStandby(p.t.Context(), &adminv1.DetachStandbyRequest{}))
	flatOut("standby detached", 1)
}

func (p *regionPair) measureRestarts() {
	p.follow()
	for i, r := range []*region{p.a, p.b} {
		side := []string{"primary", "standby"}[i]
		for _, m := range r.nodes[:size(1+2*i, 3)] { // any node of the standby may be the one that pulls
			p.catchUp("failover of "+m.name+" of the "+side, m.kill)
			p.catchUp("its return", func() { m.start() })
		}
		p.catchUp("crash and restart of the whole "+side, func() {
			for _, m := range r.nodes {
				m.kill()
			}
			for _, m := range r.nodes {
				m.launch()
			}
			for _, m := range r.nodes {
				m.awaitUp()
			}
		})
	}
	p.switchOver(func() {})
}

func (p *regionPair) measureIdle() {
	const many = 10_000
	idle := func(queues int) {
		p.b.awaitCopy()
		p.period(fmt.Sprint(queues, " idle queues"), 10*time.Second)
	}
	p.follow()
	idle(standbyQueues)
	p.catchUp("declaring and copying more queues with a message each", func() {
		conn := p.a.nodes[0].dial()
		fillEvenly(p.t, conn, declareMany(p.t, conn, "idle-", many-standbyQueues, amqp.Table{"x-queue-type": *standbyIdle}), 1, 100)
	})
	idle(many)
	p.switchOver(func() {})
}
