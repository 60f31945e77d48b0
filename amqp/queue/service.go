package queue

import "slices"

// Service keeps data of its own as states in the log of a replicated queue, under names below
// block.ServiceStates. The runner calls its methods, which must not block.
type Service interface {
	// Serve handles a QueryService, whose types are registered with package gob, or a QueryChange.
	// The caller receives the response once all that was submitted to the log is committed.
	Serve(request any) (response any)
	// Stop reports that the engine has ended. The service submits nothing afterwards.
	Stop()
}

// queryCommitted answers the kinds of query whose answers must hold for every later leader.
func (q *Queue) queryCommitted(r Query) (a Answer, _ error) {
	done := make(chan error, 1)
	q.ask(true, func() {
		switch {
		case q.life.ended():
			done <- q.life.refusal()
			return
		case r.Kind == QueryHeld:
			a.Offsets = slices.DeleteFunc(slices.Clone(r.Offsets), func(offset uint64) bool {
				return len(q.backlog.stillLive([]Range{{offset, offset}})) == 0
			})
			if q.opts.Lead != nil { // a deposed leader does not know the latest messages
				q.opts.Lead.ProposeNoop()
			}
		case q.opts.Service != nil:
			a.Response = q.opts.Service.Serve(r.Request)
		}
		q.log.commit(func(err error) { done <- err })
	})
	if err := <-done; err != nil {
		return Answer{}, err
	}
	return a, nil
}
