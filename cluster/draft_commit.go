package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/contain"
)

// CommitOptions configure Draft.Commit.
type CommitOptions struct {
	// Strict also refuses the draft if another client has declared one of its new objects meanwhile.
	Strict bool
	// OnlyIdle refuses it with a *BusyError if it would delete messages or consumers.
	OnlyIdle bool
}

// ErrOutdated is the cause of an error of Commit if the cluster has changed since the draft began. A new
// draft of the same changes may succeed.
var ErrOutdated = errors.New("the cluster has changed meanwhile")

// ErrInDoubt is the cause of an error of Commit if the change may have been made nevertheless.
var ErrInDoubt = errors.New("it is not known whether the change was made")

// Stepwise returns why Commit cannot make the draft as one change, or "". Call it when the draft is
// complete.
func (d *Draft) Stepwise(o CommitOptions) string {
	if o.OnlyIdle && len(d.Redirected()) > 0 {
		if first, _, err := d.unbinding(); err == nil { // Commit reports an error
			return first.Stepwise(o)
		}
	}
	switch {
	case len(d.commands) <= 1:
		return ""
	case !d.transacts():
		return "the upgrade of the cluster is not finished"
	case !transactionOf(d.commands).Fits():
		return "they are too many for one change"
	case d.vhostWithoutRoom() != "":
		return fmt.Sprintf("they may need more memory than vhost '%s' can get", d.vhostWithoutRoom())
	}
	return ""
}

// transacts reports whether the draft may use a meta.Transaction. That must not be what rules out a
// downgrade.
func (d *Draft) transacts() bool {
	return (d.base.MayStore(meta.FeatureTransactions) && d.base.Knows(meta.FeatureTransactions)) ||
		slices.ContainsFunc(d.commands, func(c drafted) bool { return meta.Needs(c.command, meta.FeatureTransactions) })
}

// EndsDowngrade reports whether the draft stores something that makes a release refuse the metadata.
func (d *Draft) EndsDowngrade() bool {
	return slices.ContainsFunc(d.commands, func(c drafted) bool { return d.base.WouldClose(c.command) })
}

func transactionOf(part []drafted) meta.Transaction {
	t := meta.Transaction{Commands: make([]meta.Command, len(part))}
	for i, c := range part {
		t.Commands[i] = c.command
	}
	return t
}

// vhostWithoutRoom returns a vhost whose share of memory cannot take the draft at once, or "". The costs
// are estimates from above, and the node lends what it measures to be free. So such a draft may still
// fit step by step.
func (d *Draft) vhostWithoutRoom() string {
	if d.shortOfMemory != nil {
		return *d.shortOfMemory
	}
	b, full := d.broker, d.broker.Adopted(upgrade.FullAccounts)
	growth, total := map[string]int64{}, int64(0)
	for _, c := range d.commands {
		for _, change := range c.changes {
			was, before := bytesOf(change.Before)
			is, after := bytesOf(change.After)
			n := after.basic - before.basic
			if full {
				n = after.full - before.full
			}
			growth[cmp.Or(is, was)] += n
			total += n
		}
	}
	d.shortOfMemory = new("")
	for _, vhost := range slices.Sorted(maps.Keys(growth)) {
		shared := vhost != "" && vhost != b.opts.OwnVHost && b.Adopted(upgrade.MemoryShares)
		if n := growth[vhost]; shared && n > 0 && !b.usage.objects.Fits(vhost, max(n, total)) {
			d.shortOfMemory = &vhost
			break
		}
	}
	return *d.shortOfMemory
}

// CheckVersion returns meta.ErrTooNew if a node, or a hold of the upgrade, rules out one of the changes.
func (d *Draft) CheckVersion() error {
	for _, c := range d.commands {
		if err := d.base.Permits(c.command); err != nil {
			return err
		}
	}
	return nil
}

// Commit makes the changes of the draft, for the actor of ctx. They are one change unless Stepwise says
// otherwise; see draft_steps.go for the order of the steps. After an error, partial reports whether some
// of those have been taken. The caller supplies the guards of undo, and calls Finish after a success.
func (d *Draft) Commit(ctx context.Context, o CommitOptions) (partial bool, err error) {
	if len(d.commands) == 0 {
		return false, nil
	}
	if err := d.CheckVersion(); err != nil {
		return false, err
	}
	if o.OnlyIdle && len(d.Redirected()) > 0 {
		return d.commitRedirecting(ctx, o)
	}
	release, err := d.reserve()
	defer release()
	if err != nil {
		return false, err
	}
	if err := d.declareGroups(ctx); err != nil {
		return false, classify(err)
	}
	if d.Stepwise(o) != "" {
		return d.commitSteps(ctx, o)
	}
	effect := &d.effect
	if o.Strict {
		effect = &d.strictEffect
	}
	return false, d.commitPart(ctx, d.commands, effect, o)
}

func (d *Draft) commitSteps(ctx context.Context, o CommitOptions) (partial bool, err error) {
	for _, part := range d.steps() {
		if err := d.checkRoom(ctx, part); err != nil {
			return partial, err
		}
		if err := d.commitPart(ctx, part, nil, o); err != nil {
			return partial || !d.transacts(), err
		}
		partial = true
	}
	return false, nil
}

// checkRoom fails if a step needs memory in a vhost that has used up its share. A new draft then says
// which objects are refused.
func (d *Draft) checkRoom(ctx context.Context, part []drafted) error {
	for _, c := range part {
		first := c.changes[0]
		vhost, _ := bytesOf(first.After)
		full := meta.OfTopology(c.command) && first.Created() && !d.broker.hasObjectRoom(vhost)
		if full || (isSetting(c.command) && checkShare(ctx, d.broker, vhost, first.After) != nil) {
			return fmt.Errorf("%w: "+shareUsedUp, ErrOutdated, vhost)
		}
	}
	return nil
}

// isSetting reports whether c stores a policy or a parameter of a vhost, whose size has no small bound.
func isSetting(c meta.Command) bool {
	switch c := c.(type) {
	case meta.PutPolicy:
		return true
	case meta.PutParameter:
		return c.Parameter.VHost != "" && c.Parameter.Component != VHostLimitsComponent
	}
	return false
}

// reserve keeps the limits on queues and exchanges beside other drafts and declarations. They have been
// checked against the draft's base. The caller calls release, also after an error.
func (d *Draft) reserve() (release func(), _ error) {
	b, queuesIn := d.broker, map[string]int{}
	var queues, exchanges int // that the Bounds apply to
	for _, c := range d.commands {
		switch c := c.command.(type) {
		case meta.DeclareQueue:
			queuesIn[c.Queue.VHost]++
			if c.Queue.VHost != b.opts.OwnVHost {
				queues++
			}
		case meta.DeclareExchange:
			if c.Exchange.VHost != b.opts.OwnVHost {
				exchanges++
			}
		}
	}
	b.newQueues.inFlight.Add(int64(queues))
	b.newExchanges.inFlight.Add(int64(exchanges))
	reserved := map[string]int{}
	release = func() {
		b.newQueues.inFlight.Add(-int64(queues))
		b.newExchanges.inFlight.Add(-int64(exchanges))
		for vhost, n := range reserved {
			b.usage.declared(vhost, n)
		}
	}
	if b.opts.Bounds != nil {
		bounds := b.opts.Bounds()
		if (queues > 0 && b.newQueues.exceed(bounds.Queues, func() int { return b.State().NumQueues() })) ||
			(exchanges > 0 && b.newExchanges.exceed(bounds.Exchanges, func() int { return b.State().NumExchanges() })) {
			return release, fmt.Errorf("%w: a limit of the cluster is reached", ErrOutdated)
		}
	}
	for vhost, n := range queuesIn {
		before := d.base.Parameter(vhost, VHostLimitsComponent, VHostLimitsName)
		after := d.State().Parameter(vhost, VHostLimitsComponent, VHostLimitsName)
		if before == nil || after == nil || !bytes.Equal(before.Value, after.Value) {
			continue // there is no limit, or an administrator sets it with these queues
		}
		if !b.usage.declareQueues(vhost, n) {
			return release, fmt.Errorf("%w: the queue limit in vhost '%s' is reached", ErrOutdated, vhost)
		}
		reserved[vhost] = n
	}
	return release, nil
}

// declareGroups creates the replica groups of the new queues, and puts their real IDs into the commands.
// A group that stays empty is deleted in time.
func (d *Draft) declareGroups(ctx context.Context) error {
	ids := map[uint64]uint64{}
	for _, id := range slices.Sorted(maps.Keys(d.groups)) {
		r, err := d.broker.cluster.Propose(ctx, d.groups[id])
		if err != nil {
			return err
		}
		ids[id] = r.Group.ID
	}
	clear(d.groups)
	for i := range d.commands {
		switch c := d.commands[i].command.(type) {
		case meta.DeclareQueue:
			c.Queue.Group = cmp.Or(ids[c.Queue.Group], c.Queue.Group)
			d.commands[i].command = c
		case meta.DeclareExchange:
			c.Group = cmp.Or(ids[c.Group], c.Group)
			d.commands[i].command = c
		}
	}
	return nil
}

// commitPart commits commands as one, or else side by side. effect may be nil.
func (d *Draft) commitPart(ctx context.Context, part []drafted, effect *meta.Effect, o CommitOptions) error {
	doom, err := d.prepareDeletions(ctx, part, o)
	if err == nil {
		err = d.propose(ctx, part, effect, doom.held)
	}
	err = classify(err)
	doom.end(err)
	return err
}

func (d *Draft) propose(ctx context.Context, part []drafted, effect *meta.Effect, held deletedCounts) error {
	t := transactionOf(part)
	t.Effect = effect
	if !d.transacts() || (len(part) == 1 && !t.Fits()) {
		return forEach(part, func(c drafted) error {
			_, err := d.broker.cluster.Propose(held.of(c.changes).in(ctx), c.command)
			return c.unlessGone(err)
		})
	}
	_, err := d.broker.cluster.Propose(ctx, t)
	d.audit(ctx, part, held, err)
	return err
}

// unlessGone returns the error of c's proposal, or nil if it says that there is nothing left to delete.
func (c drafted) unlessGone(err error) error {
	if _, missing := errors.AsType[*meta.NameError](err); missing && c.changes[0].Deleted() && !errors.Is(err, meta.ErrVHostProtected) {
		return nil
	}
	return err
}

// auditAtOnce is how many entries the buffer of the audit trail takes, with room to spare.
const auditAtOnce = 2048

// audit records the commands of a transaction as if each had been proposed alone.
func (d *Draft) audit(ctx context.Context, part []drafted, held deletedCounts, outcome error) {
	rs, user := &d.broker.records, membership.ActorOf(ctx)
	for some := range slices.Chunk(part, auditAtOnce) {
		_ = forEach(some, func(c drafted) error { // some entries wait for the disk, and share its syncs
			if p, ok := c.changes[0].Entity().(*meta.Parameter); ok && p.Hidden() {
				return nil
			}
			s := d.base
			if c.changes[0].Created() {
				s = d.State() // it has the ends of a new binding
			}
			rs.auditProposal(held.of(c.changes).in(ctx), user, s, c.command, meta.Result{Created: c.changes[0].Created()}, outcome)
			return nil
		})
		if len(some) == auditAtOnce && outcome == nil {
			flushing, cancel := context.WithTimeout(ctx, finishTime)
			_ = rs.audit.Writers.Flush(flushing) // the trail shows a gap if it has had to drop entries
			cancel()
		}
	}
}

// classify adds ErrOutdated or ErrInDoubt to the error of a proposal.
func classify(err error) error {
	_, missing := errors.AsType[*meta.NameError](err)
	switch {
	case err == nil, errors.Is(err, meta.ErrNoLeader), errors.Is(err, ErrOutdated):
		return err
	case missing, errors.Is(err, meta.ErrChanged):
		return fmt.Errorf("%w: %w", ErrOutdated, err)
	case errors.Is(err, meta.ErrLeadershipLost), errors.Is(err, meta.ErrTimeout), errors.Is(err, meta.ErrShutdown):
		return fmt.Errorf("%w: %w", ErrInDoubt, err)
	}
	return err
}

// Finish does what follows the changes of a draft once they are made.
func (d *Draft) Finish(ctx context.Context) error {
	b := d.broker
	var waiting []drafted
	for _, c := range d.commands {
		switch command := c.command.(type) {
		case meta.PutVHost:
			if command.VHost.Name == b.events.VHost() {
				b.declareEventExchanges(ctx)
			}
		case meta.DeclareQueue:
			r := resource{kindQueue, command.Queue.Name, command.Queue.VHost}
			args, _ := storedArguments(command.Queue.Arguments, r) // they were encoded for this draft
			b.warnOfIgnored(r, args)
			if command.Queue.Group != 0 {
				waiting = append(waiting, c)
			}
		case meta.Bind:
			if x := b.State().Exchange(command.Binding.VHost, command.Binding.Source); x != nil && x.Type == exchange.RecentHistory {
				waiting = append(waiting, c)
			}
		}
	}
	return forEach(waiting, func(c drafted) error {
		switch command := c.command.(type) {
		case meta.Bind:
			return clientError(b.replayHistory(&command.Binding), destination(&command.Binding))
		case meta.DeclareQueue: // it is listed as down until its engine runs
			if q := b.State().Queue(command.Queue.VHost, command.Queue.Name); q != nil && ctx.Err() == nil {
				awaitElection(b.engines.handle(q), func() bool { return ctx.Err() == nil && reachesMajority(&b.core, q) })
			}
		}
		return nil
	})
}

// sideBySide bounds the concurrent calls of forEach. Proposals share entries of the log, so about this
// many share a sync.
const sideBySide = 512

// forEach calls f concurrently, until all are done or one has failed.
func forEach[T any](list []T, f func(T) error) error {
	var workers errgroup.Group
	var next atomic.Int64
	work := func() error {
		for i := next.Add(1) - 1; i < int64(len(list)); i = next.Add(1) - 1 {
			if err := f(list[i]); err != nil {
				next.Store(int64(len(list)))
				return err
			}
		}
		return nil
	}
	for range min(len(list), sideBySide) {
		workers.Go(func() error { return contain.Call(contain.Admin, work) })
	}
	return workers.Wait()
}
