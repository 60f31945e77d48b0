package tasks

// Offer sends v on c, unless that would block.
func Offer[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

// Signal wakes the receiver of c, unless a signal is pending.
func Signal(c chan<- struct{}) { Offer(c, struct{}{}) }

// Closed reports whether c, on which nothing is ever sent, is closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
