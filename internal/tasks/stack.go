package tasks

// workStack is about how many bytes of stack a goroutine needs that runs a queue and delivers something.
const workStack = 6 << 10

// GrowStack grows the stack of a new goroutine to that size in one step. Growing it step by step cost a
// tenth of the CPU time of a node with many queues.
func GrowStack() { largeFrame(false) }

// largeFrame has a frame of workStack bytes. needed is always false.
//
//go:noinline
func largeFrame(needed bool) byte {
	if needed {
		return firstByte([workStack]byte{})
	}
	return 0
}

//go:noinline
func firstByte(b [workStack]byte) byte { return b[0] }
