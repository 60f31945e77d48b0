package leadership

import "sync"

// deferredCalls runs functions in order on a background goroutine. Leaders uses it to notify
// handles of a deleted queue. That can wait for deliveries and publications in flight, which can
// wait for another queue's engine, which cannot start while a metadata change is applied. Notifying
// during the change could therefore deadlock.
type deferredCalls struct {
	mu      sync.Mutex
	list    []func()
	running bool // callAll is running
	calls   sync.WaitGroup
}

// add schedules end after the functions added earlier. It does not block.
func (e *deferredCalls) add(end func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, end)
	if !e.running {
		e.running = true
		e.calls.Go(e.callAll)
	}
}

// callAll runs the functions in list until it is empty.
func (e *deferredCalls) callAll() {
	for {
		e.mu.Lock()
		list := e.list
		e.list = nil
		e.running = len(list) > 0
		e.mu.Unlock()
		if len(list) == 0 {
			return
		}
		for _, end := range list {
			end()
		}
	}
}

// wait waits until all functions have run. add must not be called any more.
func (e *deferredCalls) wait() { e.calls.Wait() }
