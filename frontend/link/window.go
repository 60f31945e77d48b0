package link

// A prefetch count says nothing of bytes, and RabbitMQ loads into memory all that a consumer's count
// allows. With large messages it would raise its memory alarm, and block every publisher.

// WindowBytes is what a window of messages should not exceed.
const WindowBytes = 8 << 20

// Window returns how many messages of a size fit into a window: at least one, and at most prefetch.
func Window(prefetch, size int) int { return max(1, min(prefetch, WindowBytes/max(size, 1))) }

// Gauge follows the sizes of a source's messages.
type Gauge struct{ size int }

// Note takes in a message. A large one counts at once, and fades over a few hundred others.
func (g *Gauge) Note(m *Message) {
	const fading = 128
	g.size = max(m.size(), g.size-g.size/fading)
}

// Size returns the bytes to expect of the next message, or 0 before the first.
func (g *Gauge) Size() int { return g.size }

// linkWindow is Window for a prefetch count that an operator has chosen for a shovel or an upstream.
// It overrides that count only if the excess is large.
func (g *Gauge) linkWindow(prefetch int) int {
	const tolerance = 4
	return Window(prefetch, g.size/tolerance)
}
