//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

const (
	// fillDisk leaves an empty node about 250 MiB above its disk alarm.
	fillDisk = 720 << 20
	// unblockTime is how long after the last delivery a drained cluster may still block publishers.
	unblockTime = time.Minute
	// operatePause is the time between two actions of an operator.
	operatePause = 300 * time.Millisecond
	// fillTime bounds a round.
	fillTime = 6 * time.Minute
)

// filling is a run of Fill.
type filling struct {
	*round
	ledger *ledger

	mu     sync.Mutex
	counts map[string]int // of this round, for its line in the log
}

// Fill has a cluster with default limits fill its small disks and drains it, for a number of rounds.
// In one more round, all nodes restart while they are full. It uses Program, Dir, Seed and Log of o,
// and needs root, as Options.Disks does. The error tells what went wrong first.
func Fill(ctx context.Context, o Options, rounds int) (err error) {
	f := &filling{round: &round{opts: o, wires: testproc.NewWires()}, ledger: newLedger()}
	defer func() { err = errors.Join(err, f.end()) }()
	if err := os.MkdirAll(o.Dir, 0o750); err != nil {
		return err
	}
	if f.history, err = NewHistory(filepath.Join(o.Dir, HistoryFile)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.history.Close()) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err = f.layOut(cancel); err == nil {
		err = f.start(ctx)
	}
	if err != nil {
		return err
	}
	for i := 0; i <= rounds && err == nil; i++ {
		if err = f.cycle(ctx, o.Seed+uint64(i), i == rounds); err != nil || len(f.ledger.broken) > 0 {
			err = fmt.Errorf("round %d, with %v MiB free: %w", i+1, f.free(), errors.Join(append(f.ledger.broken, err, context.Cause(ctx))...))
		}
	}
	f.stop()
	for _, v := range f.broken {
		err = errors.Join(err, fmt.Errorf("%s", v))
	}
	return err
}

// layOut prepares the nodes and their disks. lost is called if a process ends by itself.
func (f *filling) layOut(lost func(error)) error {
	addresses, err := testnet.FreeAddresses(2 * Nodes)
	if err != nil {
		return err
	}
	for i := range Nodes {
		n := newNode(i, f.opts, f.history, addresses[Nodes+i], addresses[i])
		n.address, n.Env = n.listen, []string{clusterSecret, "BROKERD_MEMORY_LIMIT=2GiB"}
		n.Lost = func(err error) { lost(fmt.Errorf("node %d has ended by itself: %w", i, err)) }
		if err := n.mount(fillDisk); err != nil {
			return err
		}
		n.join(strings.Join(addresses[:Nodes], ","))
		f.nodes, f.hosts = append(f.nodes, n), append(f.hosts, n)
	}
	return nil
}

// start starts the nodes, and waits until each answers for all queues.
func (f *filling) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime+recoverTime)
	defer cancel()
	for _, n := range f.nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	if f.stable == nil {
		if err := f.declare(ctx); err != nil {
			return err
		}
		return awaitHealth(ctx, f.nodes, f.stable, true)
	}
	e := &finalCheck{nodes: f.nodes, stable: f.stable}
	for _, n := range f.nodes {
		s := &session{node: n, name: n.name(), history: f.history}
		defer s.finish()
		e.sessions = append(e.sessions, s)
	}
	return e.recover(ctx)
}

// restart stops all nodes gracefully and starts them again.
func (f *filling) restart(ctx context.Context) error {
	f.stop()
	for _, role := range fillRoles[3:] {
		for _, kind := range fillTypes {
			f.ledger.each(role+"-"+kind, func(f *fate) { f.repeats = true })
		}
	}
	return f.start(ctx)
}

// cycle is one round.
func (f *filling) cycle(ctx context.Context, seed uint64, restarts bool) error {
	var publishers, operator sync.WaitGroup
	defer publishers.Wait()
	ctx, cancel := context.WithTimeout(ctx, fillTime)
	defer cancel()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	f.counts = map[string]int{}
	rng, began := rand.New(rand.NewPCG(seed, 0)), time.Now()
	routes := fillRoutes(rng)
	repeat := func(group *sync.WaitGroup, do func(context.Context, *rand.Rand)) {
		own := rand.New(rand.NewPCG(seed, rng.Uint64()))
		group.Go(func() {
			for pause(loading, operatePause) {
				do(ctx, own)
			}
		})
	}
	for _, n := range slices.Concat(f.nodes, f.nodes) {
		repeat(&publishers, func(ctx context.Context, rng *rand.Rand) {
			f.count("publishers", n.withChannel(ctx, func(ch *amqp.Channel) (err error) {
				for err == nil && loading.Err() == nil {
					err = f.publish(ch, oneOf(rng, routes))
				}
				return err
			}))
		})
	}
	repeat(&publishers, f.redrive)
	repeat(&operator, f.operate)

	err := f.awaitFull(ctx, time.Duration(5+rng.IntN(5))*time.Second)
	filled := time.Since(began)
	stop()
	operator.Wait()
	free := f.free()
	if err == nil && restarts {
		err = f.restart(ctx)
	}
	if err != nil {
		return err
	}
	waited, err := f.drain(ctx, oneOf(rng, f.nodes), func() {
		publishers.Wait() // for what they have sent during the alarm
		f.probe(ctx)
	}, cancel)
	f.opts.Log(fmt.Sprintf("seed %d: full after %.1fs with %v MiB free, blocked for %.1fs when drained; %v", seed, filled.Seconds(), free, waited.Seconds(), f.counts))
	return err
}

// awaitFull waits for a disk alarm that lasts. A shorter one only has the nodes free their garbage.
func (f *filling) awaitFull(ctx context.Context, lasts time.Duration) error {
	for since := time.Now(); time.Since(since) < lasts; {
		if !pause(ctx, operatePause) {
			return fmt.Errorf("the disks do not fill: %w", ctx.Err())
		}
		if f.expectAlarm(ctx, true) != nil {
			since = time.Now()
		}
	}
	return nil
}

// probe returns when no node has an alarm and each has taken a message for each type of queue, or
// when ctx ends.
func (f *filling) probe(ctx context.Context) {
	_ = retry(ctx, func() error { return f.expectAlarm(ctx, false) }) // drain has the time limit
	for _, n := range f.nodes {
		for _, route := range []string{"kept-classic", "kept-quorum", fillStream} {
			_ = retry(ctx, func() error {
				return n.withChannel(ctx, func(ch *amqp.Channel) error { return f.publish(ch, route) })
			})
		}
	}
}

// drain takes out messages until publish has returned and none is missing. It returns the longest
// time for which the queues were empty while publish waited. It ends ctx with cancel.
func (f *filling) drain(ctx context.Context, n *node, publish, cancel func()) (waited time.Duration, err error) {
	published := make(chan struct{})
	go func() {
		defer close(published)
		publish()
	}()
	defer func() { cancel(); <-published }()
	err = n.withChannel(ctx, func(ch *amqp.Channel) error {
		for last := time.Now(); pause(ctx, retryPause); {
			unblocked := tasks.Closed(published)
			took, err := f.takeSome(ch)
			if took {
				last = time.Now()
			}
			if !unblocked {
				waited = max(waited, time.Since(last))
			}
			switch missing := f.ledger.missing(); {
			case err != nil || unblocked && !took && len(missing) == 0:
				return err
			case time.Since(last) < unblockTime:
			case len(missing) > 0:
				return fmt.Errorf("%d confirmed messages are lost or stuck, such as %v", len(missing), missing[:min(len(missing), maxViolations)])
			default:
				return fmt.Errorf("the cluster takes no publishes %v after it was drained", unblockTime)
			}
		}
		return ctx.Err()
	})
	return waited, err
}

// free returns the free MiB of each disk.
func (f *filling) free() (list []int64) {
	for _, n := range f.nodes {
		free, _ := durable.FreeBytes(n.disk.Path) // only for the log
		list = append(list, free>>20)
	}
	return list
}

func (f *filling) count(what string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		now := f.history.Now()
		f.history.Add(Op{Client: what, Start: now, End: now, Outcome: Fail, Error: err.Error()})
		what += "-failed"
	}
	f.counts[what]++
}
