package cluster

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// A draft may also take the definitions of the other cluster of a pair. That cluster has accepted them,
// so no check, limit or default of this one applies.

// Copy adds a command as it is. It must not have the ID of a queue that the draft declares.
func (d *Draft) Copy(c meta.Command) error {
	_, err := d.add(c)
	return err
}

// DeclareLike is Broker.DeclareLike for the draft. With x it declares that exchange, and like is its store.
func (d *Draft) DeclareLike(ctx context.Context, like *meta.Queue, x *meta.Exchange) error {
	a, err := d.access(ctx, like.VHost)
	if err != nil {
		return err
	}
	return a.declareLike(like, x)
}

// CommitCopies is Commit for a draft of copies, which deletes no queue with messages. propose commits
// each command, and may be called concurrently.
func (d *Draft) CommitCopies(ctx context.Context, propose func(meta.Command) error) error {
	if err := d.declareGroups(ctx); err != nil {
		return err
	}
	transacts, parts := d.transacts(), [][]drafted{d.commands}
	if !transacts || !transactionOf(d.commands).Fits() {
		parts = d.steps()
	}
	for _, part := range parts {
		var err error
		if transacts && len(part) > 1 {
			err = propose(transactionOf(part))
			if d.base.Serves() { // the trail of a standby leaves out what it copies
				d.audit(ctx, part, nil, err)
			}
		} else {
			err = forEach(part, func(c drafted) error { return c.unlessGone(propose(c.command)) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
