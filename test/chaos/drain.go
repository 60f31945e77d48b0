//go:build linux

package chaos

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// Bounds of the end of a round.
const (
	recoverTime = 90 * time.Second // until all nodes answer for all queues
	drainTime   = 60 * time.Second // until all messages are there, as long as more come
	drainIdle   = 20 * time.Second // without one more message the rest is not waited for
	drainPause  = 300 * time.Millisecond
)

// finalCheck is the part of a round after the faults: everything is taken out, and every node is
// asked for every name.
type finalCheck struct {
	nodes    []*node
	history  *History
	sessions []*session // one per node
	stable   []string   // queues that are certainly there
	names    map[string]Kind
	passing  map[string]bool // of them, the queues that have to go by themselves
}

// perNode calls f for all nodes at once, and returns the error of one.
func (e *finalCheck) perNode(f func(node int) error) error {
	var running sync.WaitGroup
	errs := make([]error, len(e.nodes))
	for i := range e.nodes {
		running.Go(func() { errs[i] = f(i) })
	}
	running.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// recover waits until each node answers for the queues of all nodes, which have no consumers any
// more, since all clients have gone.
func (e *finalCheck) recover(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	return e.perNode(func(i int) error {
		for _, queue := range e.stable {
			for {
				q, o, err := e.sessions[i].lookQueue(queue)
				if o == OK && q.Consumers == 0 || o == Absent { // absence is for the checker
					break
				}
				if !pause(ctx, retryPause) {
					if o == OK {
						return fmt.Errorf("queue %s has %d consumers %s after the last client has gone", queue, q.Consumers, recoverTime)
					}
					return fmt.Errorf("node %d does not answer for queue %s %s after the last fault: %w", i, queue, recoverTime, err)
				}
			}
		}
		return nil
	})
}

// askForNames asks every node for every name. Each has to answer within recoverTime.
func (e *finalCheck) askForNames(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	names := sorted(e.names)
	return e.perNode(func(i int) error {
		prober, p := e.prober(i), prober{}
		defer prober.finish()
		for _, name := range names {
			for {
				var o Outcome
				var err error
				switch kind := e.names[name]; kind {
				case LookQueue:
					_, o, err = e.sessions[i].lookQueue(name)
				case LookExchange:
					o, err = e.sessions[i].lookExchange(name)
				case LookBinding:
					queue, key := splitBinding(name)
					o, err = prober.lookBinding(&p, queue, key)
				}
				if o == Absent || o == OK && !e.passing[name] {
					break
				}
				if !pause(ctx, retryPause) {
					if o == OK {
						break // the checker has seen it
					}
					return fmt.Errorf("node %d does not answer for %s: %w", i, name, err)
				}
			}
		}
		return nil
	})
}

func (e *finalCheck) prober(node int) *session {
	return &session{node: e.nodes[node], name: fmt.Sprintf("last-prober-%d", node), history: e.history}
}

// drain takes out all messages of all queues that are there. What a client had when its connection
// ended may come back a while later, so it goes on until nothing is missing that should come, or
// nothing comes any more.
func (e *finalCheck) drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	consumed, since := 0, time.Now()
	for {
		if err := e.perNode(func(i int) error { return e.drainPart(ctx, i) }); err != nil {
			return err
		}
		ops := e.history.Ops()
		if _, n := countMessages(ops); n > consumed {
			consumed, since = n, time.Now()
		}
		if !missing(ops, contract.Classic, contract.Quorum) || time.Since(since) > drainIdle || !pause(ctx, drainPause) {
			return nil
		}
	}
}

// drainPart takes out the queues whose turn it is on a node.
func (e *finalCheck) drainPart(ctx context.Context, node int) error {
	s := e.sessions[node]
	var queues []string
	for _, name := range e.stable {
		if !strings.HasPrefix(name, boundPrefix) && !streams[name].Stream { // the former hold what came from looking for bindings
			queues = append(queues, name)
		}
	}
	for _, name := range sorted(e.names) {
		if e.names[name] == LookQueue {
			queues = append(queues, name)
		}
	}
	for i, queue := range queues {
		if i%len(e.nodes) != node {
			continue
		}
		q, o, err := s.lookQueue(queue)
		if o == Absent || o == OK && q.Messages == 0 {
			continue
		}
		for more := o == OK; more; {
			more, err = get(s, queue, Acked)
		}
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("draining queue %s on node %d: %w", queue, node, err)
		}
	}
	return nil
}
