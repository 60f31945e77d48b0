package meta

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/internal/tasks"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// MaxCommandLen is the greatest encoded length of one command in bytes.
const MaxCommandLen = 4 << 20

// Bounds of one log entry: commands, and bytes of them (a single command may be longer).
const (
	maxBatchCommands = 1024
	maxBatchBytes    = 512 << 10
)

// proposeTimeout bounds how long Raft may take to accept an entry; being committed may take longer.
const proposeTimeout = 10 * time.Second

// maxInFlight bounds the batches in flight to Raft or to the leader. At one for each gatherTime, they
// cover a commit between distant nodes.
const maxInFlight = 32

// promptForwards is how many batches a follower sends to the leader without gathering commands.
const promptForwards = 4

// gatherTime is how long a batch in flight holds up the leader's next. Each entry costs every member
// a sync, so overlapping them pays only if the disk or the network is slow. A follower forwards its
// first batches at once, or its commands would wait twice and miss an entry.
const gatherTime = 10 * time.Millisecond

// While there is no leader, proposals are tried again after pauses from minPause to maxPause, and
// when the leader changes.
const (
	minPause = 5 * time.Millisecond
	maxPause = 100 * time.Millisecond
)

// proposal is a command in flight.
type proposal struct {
	ctx       context.Context // of the proposer
	data      []byte          // encoded Command
	version   uint32          // lowest command version that can apply it
	forwarded bool            // it came from another member, and is not forwarded again
	closing   bool            // it may close the way back; the collector sets it
	done      chan outcome    // capacity 1

	// claimed is set once: by the collector before it sends the command, or by the proposer on
	// timeout, in which case the command is never sent.
	claimed atomic.Bool
}

// claim reports whether the caller is the first to claim the proposal.
func (p *proposal) claim() bool { return p.claimed.CompareAndSwap(false, true) }

// Propose commits a command and returns its result once this node has applied it, so that State and
// OnApply reflect it. It works on every member, and waits for a leader until ctx ends. A rejected
// command returns a *NameError or ErrInvalidArgument, and changes nothing.
//
// The command was not applied after ErrTooLarge, ErrTooNew, ErrNoLeader (with ErrTimeout) or
// ErrNotLeader (without Options.Forward). Its outcome is unknown, and it may still be applied
// later, after ErrLeadershipLost, ErrTimeout, ErrShutdown or ErrIncompatible.
func (g *Group) Propose(ctx context.Context, c Command) (Result, error) {
	return g.ProposeAs(ctx, "", c)
}

// ProposeAs is like Propose, but sets Change.Actor on every member. An empty actor stands for the
// broker itself.
func (g *Group) ProposeAs(ctx context.Context, actor string, c Command) (Result, error) {
	if planted.On(planted.ApplyEarly) {
		if r, done, err := g.proposeEarly(ctx, c); done {
			return r, err
		}
	}
	version := g.versionFor(c)
	if version > g.opts.Version {
		return Result{}, tooNew(version, g.opts.NodeID, g.opts.Version)
	}
	if err := g.Failure(); err != nil {
		return Result{}, err
	}
	m := c.encode()
	if err := checkEncoded(m); err != nil {
		return Result{}, err
	}
	m.Actor = []byte(actor)
	data, err := proto.Marshal(m)
	if err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrInvalidArgument, err)
	}
	if len(data) > MaxCommandLen {
		return Result{}, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(data))
	}
	for backoff := (tasks.Backoff{First: minPause, Last: maxPause}); ; {
		changed := g.leaders.current().changed
		p := &proposal{ctx: ctx, data: data, version: version, done: make(chan outcome, 1)}
		if err := g.enqueue(p); err != nil {
			return Result{}, err
		}
		o := g.wait(p)
		if o.retry {
			if err := g.pause(ctx, changed, backoff.Next(), o.err); err != nil {
				return Result{}, err
			}
			continue
		}
		if o.result.Index > 0 {
			if err := g.await(ctx, o.result.Index, o.term); err != nil {
				return Result{}, err
			}
		}
		if o.elided {
			return g.complete(o.result, c)
		}
		return o.result, o.err
	}
}

// proposeAlone commits a command on the leader, bypassing the collector.
func (g *Group) proposeAlone(c Command) error {
	data, err := proto.Marshal(c.encode())
	if err != nil {
		return err
	}
	p := &proposal{data: data, version: versionOf(c), done: make(chan outcome, 1)}
	b := batch{proposals: []*proposal{p}}
	g.awaitBatch(&b, nil, g.raft.Apply(appendBatch(nil, b.proposals), proposeTimeout))
	return (<-p.done).err
}

// complete adds the entity that the leader's answer had no room for.
func (g *Group) complete(r Result, c Command) (Result, error) {
	switch c := c.(type) {
	case DeclareQueue:
		if r.Queue = g.State().Queue(c.Queue.VHost, c.Queue.Name); r.Queue == nil {
			return r, &NameError{Err: ErrNoQueue, VHost: c.Queue.VHost, Name: c.Queue.Name}
		}
	case ConvertQueue:
		if r.Queue = g.State().QueueByID(c.ID); r.Queue == nil {
			return r, idError(ErrNoQueue, c.ID)
		}
	case ReturnQueue:
		if r.Queue = g.State().QueueByID(c.ID); r.Queue == nil {
			return r, idError(ErrNoQueue, c.ID)
		}
	case MoveQueue:
		if r.Queue = g.State().QueueByID(c.ID); r.Queue == nil {
			return r, idError(ErrNoQueue, c.ID)
		}
	case DeclareExchange:
		if r.Exchange = g.State().Exchange(c.Exchange.VHost, c.Exchange.Name); r.Exchange == nil {
			return r, &NameError{Err: ErrNoExchange, VHost: c.Exchange.VHost, Name: c.Exchange.Name}
		}
	}
	return r, nil
}

// enqueue hands a proposal to the collector. After an error it is certainly not applied.
func (g *Group) enqueue(p *proposal) error {
	if tasks.Closed(g.stop) {
		return ErrShutdown
	}
	select {
	case g.proposals <- p:
		return nil
	case <-g.stop:
		return ErrShutdown
	case <-p.ctx.Done():
		return g.timedOut(p.ctx, nil)
	}
}

// wait returns the outcome of an enqueued proposal.
func (g *Group) wait(p *proposal) outcome {
	select {
	case o := <-p.done:
		return o
	case <-p.ctx.Done():
		if p.claim() {
			return outcome{err: g.timedOut(p.ctx, nil)}
		}
		return outcome{err: fmt.Errorf("%w: it is under way: %w", ErrTimeout, context.Cause(p.ctx))}
	case <-g.collected:
	}
	// The collector has exited. It either answered the proposal or never sent it.
	select {
	case o := <-p.done:
		return o
	default:
		return outcome{err: ErrShutdown, retry: p.forwarded}
	}
}

// pause waits before retrying an attempt that failed with err. It returns an error if the caller
// must give up.
func (g *Group) pause(ctx context.Context, changed <-chan struct{}, d time.Duration, err error) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-changed:
		return nil
	case <-t.C:
		return nil
	case <-g.stop:
		return ErrShutdown
	case <-ctx.Done():
		return g.timedOut(ctx, err)
	}
}

// timedOut returns the error for a request that certainly had no effect before ctx ended. err is
// the last attempt's error, or nil.
func (g *Group) timedOut(ctx context.Context, err error) error {
	if err == nil && g.leaders.current().id != "" {
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	}
	return fmt.Errorf("%w: %w: %s: %w", ErrTimeout, ErrNoLeader, g.whyNoLeader(err), context.Cause(ctx))
}

// whyNoLeader explains why no leader is available.
func (g *Group) whyNoLeader(err error) string {
	if l := g.leaders.current(); l.id != "" && l.id != g.opts.NodeID {
		return fmt.Sprintf("leader %q: %v", l.id, err)
	}
	if g.opts.Reachable == nil {
		return "none was elected"
	}
	voters, reachable := 0, 0
	for _, id := range g.Voters() {
		voters++
		if id == g.opts.NodeID || g.opts.Reachable(id) {
			reachable++
		}
	}
	return fmt.Sprintf("%d of %d members reachable", reachable, voters)
}

// collect groups proposals into batches. Proposals wait only while earlier batches are in
// flight, so batches grow with the load and a lone proposal is not delayed.
func (g *Group) collect() {
	defer close(g.collected)
	defer g.batches.Wait()
	slots := make(chan struct{}, maxInFlight)
	var held *proposal              // did not fit into the last batch
	answered := make(chan struct{}) // closed when the last batch is
	close(answered)
	var sent time.Time // of the last batch
	for {
		first := held
		held = nil
		if first == nil {
			select {
			case first = <-g.proposals:
			case <-g.stop:
				return
			}
			if g.IsLeader() || len(slots) >= promptForwards {
				tasks.SleepUnless(answered, gatherTime-time.Since(sent))
			}
		}
		select {
		case slots <- struct{}{}:
		case <-g.stop:
			return
		}
		var b batch
		for p := first; p != nil; p = g.waiting() {
			p.closing = g.State().closes(p.version)
			if b.full(p) {
				held = p
				break
			}
			if p.ctx.Err() != nil {
				p.done <- outcome{err: g.timedOut(p.ctx, nil)}
				continue
			}
			b.add(p)
		}
		done := make(chan struct{})
		answered, sent = done, time.Now()
		g.dispatch(b, func() { <-slots; close(done) })
	}
}

// waiting returns the next proposal if there is one.
func (g *Group) waiting() *proposal {
	select {
	case p := <-g.proposals:
		return p
	default:
		return nil
	}
}

// batch is a list of proposals that are sent together. Each is answered exactly once.
type batch struct {
	proposals []*proposal
	bytes     int
}

func (b *batch) full(p *proposal) bool {
	n := len(b.proposals)
	if n == 0 {
		return false
	}
	return n == maxBatchCommands || b.bytes+len(p.data) > maxBatchBytes || p.closing || b.closing()
}

// closing reports whether b is a proposal that needs Group.rehearse.
func (b *batch) closing() bool { return len(b.proposals) == 1 && b.proposals[0].closing }

func (b *batch) add(p *proposal) {
	b.proposals = append(b.proposals, p)
	b.bytes += len(p.data)
}

// keep answers and removes the proposals for which refuse returns an error.
func (b *batch) keep(refuse func(p *proposal) outcome) {
	kept := b.proposals[:0]
	for _, p := range b.proposals {
		if o := refuse(p); o.err != nil {
			p.done <- o
		} else {
			kept = append(kept, p)
		}
	}
	b.proposals = kept
}

func (b *batch) fail(o outcome) {
	for _, p := range b.proposals {
		p.done <- o
	}
}

// dispatch sends a batch to Raft if this node leads, and to the leader otherwise. It calls release
// when the batch is answered.
func (g *Group) dispatch(b batch, release func()) {
	if t := g.term.Load(); t != nil {
		if b.closing() {
			if o, settled := g.rehearse(t, b.proposals[0]); settled {
				b.proposals[0].done <- o
				release()
				return
			}
		}
		s := g.State()
		b.keep(func(p *proposal) outcome {
			if !p.claim() {
				return outcome{err: ErrTimeout}
			}
			return outcome{err: s.Require(p.version)}
		})
		if len(b.proposals) == 0 {
			release()
			return
		}
		// Apply returns when Raft has taken the entry, so entries are in the order of their
		// batches.
		proposed := time.Now()
		future := g.raft.Apply(appendBatch(make([]byte, 0, b.bytes+8*len(b.proposals)+8), b.proposals), proposeTimeout)
		g.batches.Go(func() {
			defer release()
			g.awaitBatch(&b, t, future)
			g.latency.Store(int64(time.Since(proposed)))
		})
		return
	}
	l := g.leaders.refresh(g.raft)
	b.keep(func(p *proposal) outcome {
		switch {
		case p.forwarded:
			return outcome{err: ErrNotLeader, retry: true}
		case l.id == "" || l.id == g.opts.NodeID:
			// no leader, or this node is not ready to lead yet
			return outcome{err: ErrNoLeader, retry: true}
		case g.opts.Forward == nil:
			return outcome{err: fmt.Errorf("%w: %q does", ErrNotLeader, l.id)}
		case !p.claim():
			return outcome{err: ErrTimeout}
		}
		return outcome{}
	})
	if len(b.proposals) == 0 {
		release()
		return
	}
	g.batches.Go(func() {
		defer release()
		g.forward(l, b)
	})
}

// CommitLatency returns how long the last entry took from proposal to application, or 0 unless this
// member leads.
func (g *Group) CommitLatency() time.Duration {
	if !g.IsLeader() {
		return 0
	}
	return time.Duration(g.latency.Load())
}

// awaitBatch waits for the entry of a batch and answers its proposals. t is nil while the leader is
// still initializing.
func (g *Group) awaitBatch(b *batch, t *leaderTerm, future raft.ApplyFuture) {
	err := g.awaitFuture(context.Background(), func() raft.Future { return future })
	var outcomes []outcome
	if err == nil {
		switch r := future.Response().(type) {
		case []outcome:
			outcomes = r
		case error:
			err = r
		}
	}
	if err != nil {
		full := syserr.Is(err, syscall.ENOSPC)
		// On a full disk the entry was not written and this node has stepped down. Other members
		// retry their commands with the next leader. Local clients get the error, because this node
		// could not apply their commands anyway.
		for _, p := range b.proposals {
			p.done <- outcome{err: err, retry: errors.Is(err, ErrNotLeader) || full && p.forwarded}
		}
		if full && t != nil {
			g.resign(t)
		}
		return
	}
	for i, p := range b.proposals {
		p.done <- outcomes[i]
	}
}

// forward sends a batch to the leader and answers its proposals.
func (g *Group) forward(l *leader, b batch) {
	commands := make([]*metav1.ForwardCommand, len(b.proposals))
	for i, p := range b.proposals {
		commands[i] = &metav1.ForwardCommand{Command: p.data, Version: p.version}
	}
	// After a leader change the response may never come, but after a graceful transfer it is in
	// flight.
	ctx, cancel := l.answerContext()
	defer cancel()
	response, err := g.ask(ctx, l.id, &metav1.ForwardRequest{
		Kind: &metav1.ForwardRequest_Commands{Commands: &metav1.ForwardCommands{Commands: commands}},
	})
	switch {
	case errors.Is(err, ErrNotSent):
		b.fail(outcome{err: err, retry: true})
		return
	case err == nil && response.Error != nil: // refused as a whole
		err = decodeError(response.Error)
		b.fail(outcome{err: err, retry: errors.Is(err, ErrNotLeader)})
		return
	case err == nil && len(response.GetResults()) != len(commands):
		err = fmt.Errorf("answer of %q: %d results for %d commands", l.id, len(response.GetResults()), len(commands))
	}
	if err != nil {
		b.fail(outcome{err: fmt.Errorf("%w: %w", ErrLeadershipLost, err)})
		return
	}
	for i, p := range b.proposals {
		p.done <- decodeOutcome(response.Results[i])
	}
}

// appendBatch appends a metav1.Batch of commands that the proposers have already encoded in
// parallel. A repeated protobuf field is just each element preceded by its tag and length.
func appendBatch(buf []byte, batch []*proposal) []byte {
	const versionField, commandsField = 1, 2
	buf = protowire.AppendTag(buf, versionField, protowire.VarintType)
	version := uint32(1)
	for _, p := range batch {
		version = max(version, p.version)
	}
	buf = protowire.AppendVarint(buf, uint64(version))
	for _, p := range batch {
		buf = protowire.AppendTag(buf, commandsField, protowire.BytesType)
		buf = protowire.AppendBytes(buf, p.data)
	}
	return seal(buf)
}

// groupError translates an error of the Raft library, which stays wrapped.
func groupError(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrIncompatible):
		return err
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrAbortedByRestore):
		return fmt.Errorf("%w: %w", ErrLeadershipLost, err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: %w", ErrShutdown, err)
	default:
		return fmt.Errorf("metadata log: %w", err)
	}
}
