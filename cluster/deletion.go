package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/tasks"
)

// deleter deletes queues, so that the node that leads a queue and the metadata agree on it.
type deleter struct {
	finder  *finder
	records *Records
	tasks   *tasks.Tasks
	log     *slog.Logger
	keeper  atomic.Pointer[Keeper]
	command func(*meta.Queue) meta.DeleteQueue
}

// delete deletes q if its engine h finds the conditions met. actor is empty for the broker itself.
// The engine stays paused from the check until the commit, so the conditions keep holding. After a
// failed commit it resumes only if there was no condition; see condemned. Errors are those of
// queue.Handle and meta.
func (d *deleter) delete(ctx context.Context, actor string, q *meta.Queue, h queue.Handle, ifUnused, ifEmpty bool) (messages int, err error) {
	if err := d.majority(ctx); err != nil {
		return 0, err
	}
	return d.deleteNow(ctx, actor, q, h, ifUnused, ifEmpty)
}

// deleteNow is delete without the round trips that look for a majority.
func (d *deleter) deleteNow(ctx context.Context, actor string, q *meta.Queue, h queue.Handle, ifUnused, ifEmpty bool) (messages int, err error) {
	unlock := d.finder.engines.lockDelete(q.ID)
	defer unlock()
	if d.finder.cluster.State().Homeless(q) {
		return 0, d.deleteHomeless(ctx, actor, q)
	}
	messages, held, err := d.records.prepareDelete(ctx, q, h, ifUnused, ifEmpty)
	if errors.Is(err, queue.ErrGone) {
		return 0, d.awaitDeleted(q)
	}
	// A quorum queue may never get a leader again and must still be deletable, but conditions
	// cannot be checked then.
	leaderless := errors.Is(err, queue.ErrUnavailable) && q.Group != 0 && !ifUnused && !ifEmpty
	if err != nil && !leaderless {
		return 0, err
	}
	command := d.command(q)
	if ctx.Value(foreverKey{}) != nil {
		command.Shelve = 0
		err = d.finder.cluster.NotifyStandby(ctx, meta.QueueErased, q)
	} else if leaderless { // the user may only be clearing away what is lost
		err = d.finder.cluster.NotifyStandby(ctx, meta.QueueLost, q)
	}
	if err == nil {
		_, err = d.finder.cluster.ProposeAs(d.records.deleting(ctx, command, held), actor, command)
	}
	switch {
	case errors.Is(err, meta.ErrNoQueue): // deleted with its owner or vhost, or concurrently
		return messages, d.awaitDeleted(q)
	case err != nil:
		// If the change is committed after all, the apply hook drops the engine.
		if !leaderless {
			h.Resume()
		}
		return 0, err
	}
	return messages, nil
}

// deleteHomeless deletes a queue that no node has. It is empty and unused, so every condition holds.
func (d *deleter) deleteHomeless(ctx context.Context, actor string, q *meta.Queue) error {
	command := d.command(q)
	_, err := d.finder.cluster.ProposeAs(d.records.deleting(ctx, command, new(audit.Count)), actor, command)
	if errors.Is(err, meta.ErrNoQueue) {
		return d.awaitDeleted(q)
	}
	return err
}

// overdue is how long the leader of a condemned queue leaves the proposal to the caller of delete.
const overdue = time.Second

// condemned completes a conditional deletion whose caller fails to. It gives up when this node no
// longer leads the queue, because the next leader takes over. It is called by the engine and does
// not block.
func (d *deleter) condemned(e *engine) {
	q := e.def
	complete := func() {
		ctx := d.tasks.Staying()
		for backoff := new(tasks.Backoff); d.finder.engines.get(q.ID) == e; {
			command := d.command(q)
			held := &audit.Count{Messages: uint64(e.meter().Counters().Held())}
			_, err := d.finder.cluster.ProposeAs(d.records.deleting(ctx, command, held), "", command)
			if err == nil || errors.Is(err, meta.ErrNoQueue) || !backoff.Wait(ctx) {
				return
			}
			d.log.Warn("a queue is unavailable until its deletion is committed", "vhost", q.VHost, "queue", q.Name, "error", err)
		}
	}
	time.AfterFunc(overdue, func() { d.tasks.Spawn(complete) })
}

// majority returns an error unless a majority is reachable. Without one, a condemned queue would be
// unavailable for long, and any other could be deleted much later.
func (d *deleter) majority(ctx context.Context) error {
	if d.finder.cluster.Network() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.finder.timeout)
	defer cancel()
	return d.finder.cluster.CatchUp(ctx)
}

// awaitDeleted waits until all nodes know of a concurrent deletion of q. If q still exists, its
// leader is stopping instead, and the error is queue.ErrUnavailable.
func (d *deleter) awaitDeleted(q *meta.Queue) error {
	if err := d.finder.catchUp(resource{kindQueue, q.Name, q.VHost}); err != nil {
		return err
	}
	d.finder.effect.RLock() // an engine stops just before the new state is visible
	defer d.finder.effect.RUnlock()
	if d.finder.cluster.State().QueueByID(q.ID) != nil {
		return queue.ErrUnavailable
	}
	return nil
}

// unused deletes an auto-delete queue that lost its last consumer. It is called by the engine and
// does not block.
func (d *deleter) unused(e *engine) {
	if e.leave() && !d.tasks.Spawn(func() { d.deleteUnlessKept(e) }) {
		e.endDeletion() // closing: the node's next start drops the queue, or its next consumer does
	}
}

// deleteUnused deletes the queue of e unless a consumer comes in between.
func (d *deleter) deleteUnused(e *engine) {
	for backoff := new(tasks.Backoff); ; {
		_, err := d.delete(context.WithValue(d.tasks.Context(), unusedKey{}, "auto-delete"), "", e.def, e.queue, true, false)
		switch {
		case err == nil:
			e.endDeletion()
			return
		case errors.Is(err, queue.ErrInUse):
			if e.stay() {
				return
			}
			continue
		}
		if d.finder.engines.get(e.def.ID) != e { // the queue has another leader, which waits for consumers to come back
			e.endDeletion()
			return
		}
		if !backoff.Wait(d.tasks.Context()) {
			e.endDeletion()
			return
		}
		d.log.Warn("auto-delete queue could not be deleted, trying on", "vhost", e.def.VHost, "queue", e.def.Name, "error", err)
	}
}

// settled waits for a pending auto-delete, as finder.find does, on behalf of another node. That
// node waits for CommitTimeout, so settled uses half of it.
func (d *deleter) settled(ctx context.Context, id uint64) {
	if e := d.finder.engines.get(id); e != nil {
		awaitSettled(ctx, d.finder.timeout/2, e.deletion)
	}
}

// expired deletes a queue that was unused for too long. It is called by the engine and does not
// block.
func (d *deleter) expired(q *meta.Queue, h *queue.Queue) {
	d.tasks.Spawn(func() {
		if d.judge(q, true)(d.tasks.Staying()) != VerdictDelete {
			h.Touch()
			return
		}
		if _, err := d.delete(context.WithValue(d.tasks.Context(), unusedKey{}, "expired"), "", q, expiring{h}, true, false); err != nil {
			d.log.Debug("expired queue not deleted", "vhost", q.VHost, "queue", q.Name, "error", err)
			h.Touch()
		}
	})
}

// expiring is an engine for which a declare or a get since its expiry counts as use too.
type expiring struct{ *queue.Queue }

func (e expiring) PrepareDelete(_, _ bool) (int, error) { return e.PrepareExpiry() }

// deletion returns a channel that is closed when the pending auto-delete ends, or nil if there is
// none.
func (e *engine) deletion() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leaving
}

// leave starts an auto-delete. It returns false if one is already pending.
func (e *engine) leave() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leaving != nil {
		e.again = true
		return false
	}
	e.leaving = make(chan struct{})
	return true
}

// stay cancels the auto-delete because a consumer arrived. It returns false if the last consumer
// has left again since.
func (e *engine) stay() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.again {
		e.again = false
		return false
	}
	close(e.leaving)
	e.leaving = nil
	return true
}

// endDeletion ends the pending auto-delete and wakes its waiters.
func (e *engine) endDeletion() {
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.leaving)
	e.leaving = nil
}
