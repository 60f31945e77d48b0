package queue

// An item that the queue may not handle yet is parked. Code that restores one of its permissions
// calls unpark. So does the end of the engine, which answers every item.

// mustPark reports whether it has to wait for a permission.
func (q *Queue) mustPark(it *item) bool {
	switch {
	case q.life.ended():
		return false
	case it.pub != nil:
		return !q.may(accept) && !q.transfer.admits(it.pub)
	case it.settle != nil:
		return !q.may(it.settle.needs())
	}
	return it.waits && !q.may(operate)
}

// needs returns the permission to apply s.
func (s *Settlement) needs() permission {
	if s.Outcome.Requeues() {
		return requeue
	}
	return settle
}

// unpark handles the parked items in order, and parks those again that must still wait.
func (q *Queue) unpark() {
	var first *item
	for it := q.parked; it != nil; {
		next := it.next
		it.next = first
		first, it = it, next
	}
	q.parked = nil
	q.handleAll(first)
}
