//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/test/kit/testproc"
)

// nemesis carries out a plan.
type nemesis struct {
	nodes   []*node
	wires   *testproc.Wires
	history *History
	say     func(string)
	stable  []string   // queues that are there all the time
	used    *usedNames // others

	destroyed bool // a fault has destroyed data

	mu  sync.Mutex
	err error // what could not be done: the round is worth nothing then
}

// run carries out the plan until it is done or ctx ends, and takes back every fault. Times of the
// plan count from the call; a fault waits until the one before it on its track is over, which may
// take longer than planned.
func (n *nemesis) run(ctx context.Context, p Plan) error {
	begin := time.Now()
	var running sync.WaitGroup
	tracks := map[track]chan struct{}{} // closed when the last fault so far is over
	for _, f := range p.Faults {
		before, over := []chan struct{}{tracks[f.Kind.track()]}, make(chan struct{})
		tracks[f.Kind.track()] = over
		if f.Kind == Rollback {
			before, tracks[links] = append(before, tracks[links]), over
		}
		running.Go(func() {
			defer close(over)
			for _, ended := range before {
				if ended != nil {
					<-ended
				}
			}
			if !pause(ctx, f.At-time.Since(begin)) {
				return
			}
			if f.Kind.destroys() {
				if err := n.awaitRepair(ctx); err != nil {
					n.note(f, err)
					return
				}
			}
			if f.Kind.lags() {
				if err := n.aimAtLeader(ctx, &f); err != nil {
					n.note(f, err)
					return
				}
			}
			op := Op{Client: "nemesis", Node: f.Node, Kind: FaultDone, Fault: &f, Start: n.history.Now(), Outcome: OK}
			n.say(f.String())
			n.note(f, n.begin(f))
			op.Struck = n.history.Now()
			holds, end := context.WithTimeout(ctx, f.For)
			if f.Kind.track() == upkeep {
				n.operate(holds, f)
			}
			<-holds.Done()
			end()
			n.note(f, n.end(f))
			op.End = n.history.Now()
			n.history.Add(op)
		})
	}
	running.Wait()
	return n.err
}

func (n *nemesis) note(f Fault, err error) {
	if err != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.err = errors.Join(n.err, fmt.Errorf("fault %s: %w", f, err))
	}
}

// withOthers calls f for a node and each other one.
func (n *nemesis) withOthers(node int, f func(node, other int)) {
	for i := range n.nodes {
		if i != node {
			f(node, i)
		}
	}
}

func (n *nemesis) killAll() {
	for _, node := range n.nodes {
		node.Signal(syscall.SIGKILL)
	}
	for _, node := range n.nodes {
		node.Kill() // waits
	}
}

func (n *nemesis) begin(f Fault) error {
	switch f.Kind {
	case Kill, Wipe, Damage:
		n.nodes[f.Node].Kill()
	case KillAll:
		n.killAll()
	case DamageBehind:
		n.nodes[f.Other].Kill()
	case Restart:
		if err := n.nodes[f.Node].stop(); err != nil {
			now := n.history.Now()
			n.history.Add(Op{Client: "nemesis", Node: f.Node, Kind: Exit, Start: now, End: now, Outcome: Fail, Error: err.Error()})
		}
	case PowerCut:
		return cutPower(f, n.nodes[f.Node])
	case Blackout:
		return cutPower(f, n.nodes...)
	case LaggingCut:
		return n.cutPowerInLag(f, n.nodes[f.Node])
	case LaggingBlackout:
		return n.cutPowerInLag(f, n.nodes...)
	case Freeze:
		return n.nodes[f.Node].disk.Freeze()
	case DiskErrors:
		return n.nodes[f.Node].failDisk()
	case Rollback:
		return n.nodes[f.Node].snapshot()
	case Pause:
		n.nodes[f.Node].Signal(syscall.SIGSTOP)
	case Isolate:
		n.withOthers(f.Node, n.wires.Cut)
	case Strand:
		n.withOthers(f.Node, n.wires.Hang)
	case Cut:
		n.wires.Cut(f.Node, f.Other)
	case Hang:
		n.wires.Hang(f.Node, f.Other)
	case Slow:
		n.wires.Slow(f.Node, f.Other, f.Delay)
	case Narrow:
		n.wires.Narrow(f.Node, f.Other, f.Rate)
	case Move, Drain, Rebalance, Convert: // operate does it
	default:
		return errors.New("unknown kind")
	}
	return nil
}

func (n *nemesis) end(f Fault) error {
	switch f.Kind {
	case Wipe:
		return errors.Join(n.replace(n.nodes[f.Node]), n.nodes[f.Node].Start())
	case Damage:
		return errors.Join(n.damage(f), n.nodes[f.Node].Start())
	case DamageBehind:
		return n.damageBehind(f)
	case Rollback:
		return errors.Join(n.nodes[f.Node].rollBack(), n.nodes[f.Node].Start())
	case Freeze:
		return n.nodes[f.Node].disk.Thaw()
	case DiskErrors:
		return n.nodes[f.Node].mendDisk()
	case Kill, PowerCut, LaggingCut, Restart:
		return n.nodes[f.Node].Start()
	case KillAll, Blackout, LaggingBlackout:
		var err error
		for _, node := range n.nodes {
			err = errors.Join(err, node.Start())
		}
		return err
	case Pause:
		n.nodes[f.Node].Signal(syscall.SIGCONT)
	case Isolate, Strand:
		n.withOthers(f.Node, n.wires.Mend)
	case Cut, Hang, Slow, Narrow:
		n.wires.Mend(f.Node, f.Other)
	case Drain:
		n.resume(n.nodes[f.Node])
	}
	return nil
}

// pause waits, and says whether ctx is still going on.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
