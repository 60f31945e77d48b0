package tasks

import "time"

// Pace returns a function that limits a background reader to rate bytes a second. The reader calls
// it with the size of each read, which counts as at least minRead for its fixed cost. It returns
// false once stop is closed. It is not safe for concurrent use.
func Pace(stop <-chan struct{}, rate, minRead int) func(bytes int) bool {
	const step = 1 << 20 // bytes between pauses
	read := 0
	return func(bytes int) bool {
		if read += max(bytes, minRead); read >= step {
			select {
			case <-time.After(time.Duration(read) * time.Second / time.Duration(rate)):
			case <-stop:
			}
			read = 0
		}
		select {
		case <-stop:
			return false
		default:
			return true
		}
	}
}
