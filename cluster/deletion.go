package cluster

import (
	"context"
	"errors"
	"log/slog"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// deleter deletes queues, so that the node that leads a queue and the metadata agree on it.
type deleter struct {
	finder *finder
	tasks  *tasks.Tasks
	log    *slog.Logger
}

// delete deletes q, for the user actor (empty for the broker itself) and before ctx ends, if its queue engine h finds the conditions met. The
// engine holds the queue still from then until the cluster has agreed, so that nothing gets in that the conditions would have
// forbidden, and nothing is lost when the cluster does not agree. A crash in between leaves the queue as the metadata has it. Errors are those of queue.Handle and meta.
func (d *deleter) delete(ctx context.Context, actor string, q *meta.Queue, h queue.Handle, ifUnused, ifEmpty bool) (messages int, err error) {
	if err := d.majority(ctx); err != nil {
		return 0, err
	}
	unlock := d.finder.engines.lockDelete(q.ID)
	defer unlock()
	messages, err = h.PrepareDelete(ifUnused, ifEmpty)
	if errors.Is(err, queue.ErrGone) {
		return 0, d.awaitDeleted(q)
	}
	// A quorum queue may never have a leader again, and must be deleted all the same. Nobody can say whether conditions are met then.
	leaderless := errors.Is(err, queue.ErrUnavailable) && q.Group != 0 && !ifUnused && !ifEmpty
	if err != nil && !leaderless {
		return 0, err
	}
	_, err = d.finder.cluster.ProposeAs(ctx, actor, meta.DeleteQueue{VHost: q.VHost, Name: q.Name, ID: q.ID})
	switch {
	case errors.Is(err, meta.ErrNoQueue): // it went with its owner, its vhost, or by another delete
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

// majority returns an error if there is no majority of the cluster now. What is proposed without one may still be committed when there is
// one again, and would delete a queue that has been used since.
func (d *deleter) majority(ctx context.Context) error {
	if d.finder.cluster.Network() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.finder.timeout)
	defer cancel()
	return d.finder.cluster.CatchUp(ctx)
}

// awaitDeleted is for a delete that finds that another one was faster: it returns once all nodes know. If the queue is there still, the
// node that leads it is going down: that is queue.ErrUnavailable.
func (d *deleter) awaitDeleted(q *meta.Queue) error {
	if err := d.finder.catchUp(resource{kindQueue, q.Name, q.VHost}); err != nil {
		return err
	}
	d.finder.effect.RLock() // an engine goes a moment before the state says so
	defer d.finder.effect.RUnlock()
	if d.finder.cluster.State().QueueByID(q.ID) != nil {
		return queue.ErrUnavailable
	}
	return nil
}

// unused deletes an auto-delete queue that lost its last consumer. It is called by the queue's runner and does not wait.
func (d *deleter) unused(e *engine) {
	if e.leave() && !d.tasks.Spawn(func() { d.deleteUnused(e) }) {
		e.endDeletion() // closing: the node's next start drops the queue, or its next consumer does
	}
}

// deleteUnused deletes the queue of e unless a consumer comes in between.
func (d *deleter) deleteUnused(e *engine) {
	for wait := tasks.FirstPause; ; {
		_, err := d.delete(d.tasks.Context(), "", e.def, e.queue, true, false)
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
		var ok bool
		if wait, ok = d.tasks.Pause(wait); !ok {
			e.endDeletion()
			return
		}
		d.log.Warn("auto-delete queue could not be deleted, trying on", "vhost", e.def.VHost, "queue", e.def.Name, "error", err)
	}
}

// settled waits for what find waits for, for a client of another node, which waits no longer than the whole CommitTimeout.
func (d *deleter) settled(ctx context.Context, id uint64) {
	if e := d.finder.engines.get(id); e != nil {
		awaitSettled(ctx, d.finder.timeout/2, e.deletion)
	}
}

// expired deletes a queue that was unused for too long. It is called by the queue's runner and does not wait.
func (d *deleter) expired(q *meta.Queue, h *queue.Queue) {
	d.tasks.Spawn(func() {
		if _, err := d.delete(d.tasks.Context(), "", q, h, true, false); err != nil {
			d.log.Debug("expired queue not deleted", "vhost", q.VHost, "queue", q.Name, "error", err)
			h.Touch()
		}
	})
}

// deletion returns what to wait for while e is being deleted for want of consumers, nil if it is not.
func (e *engine) deletion() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leaving
}

// leave notes that e must go. It returns false if somebody is seeing to that already.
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

// stay notes that e has consumers again. It returns false if the last one has left since, so that e must go after all.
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

// endDeletion has nobody wait any more: the queue is deleted, or the broker is closing.
func (e *engine) endDeletion() {
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.leaving)
	e.leaving = nil
}
