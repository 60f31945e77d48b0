package meta

import metav1 "github.com/brokerd/brokerd/proto/meta/v1"

// PauseQueue sets Queue.Paused. Errors: ErrNoQueue.
type PauseQueue struct {
	ID     uint64
	Paused bool
}

func (c PauseQueue) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, idError(ErrNoQueue, c.ID)
	}
	if q := *old; q.Paused != c.Paused {
		q.Paused = c.Paused
		t.replaceQueue(old, &q)
	}
	return Result{}, nil
}

func (c PauseQueue) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_PauseQueue{PauseQueue: &metav1.Queue{Id: c.ID, Paused: c.Paused}}}
}
