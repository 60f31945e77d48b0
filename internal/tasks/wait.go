package tasks

// Await receives from c. It returns false if it can receive from stop first.
func Await[T, S any](c <-chan T, stop <-chan S) bool {
	select {
	case <-c:
		return true
	case <-stop:
		return false
	}
}

// Broadcast wakes all goroutines that wait for a change. It is nil while none waits. The lock of
// the state that changes guards it.
type Broadcast chan struct{}

// Next returns a channel that the next Wake closes.
func (b *Broadcast) Next() <-chan struct{} {
	if *b == nil {
		*b = make(Broadcast)
	}
	return *b
}

// Wake closes the channel of earlier calls of Next.
func (b *Broadcast) Wake() {
	if *b != nil {
		close(*b)
		*b = nil
	}
}
