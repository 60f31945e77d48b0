// Package history records what happens to messages, and finds it again by their ids.
//
// Each step is recorded where it is known: publishes, deliveries and settlements on the client's
// node, and arrivals and discards on the queue's leader. Messages are not changed, and nothing
// travels with them.
//
// A settlement or a discard names only offsets, because its messages may not be in memory. A search
// therefore reads twice. It first finds the offsets at which the id was enqueued or delivered, and
// then all that happened there. A queue may reuse an offset after a crash, so such an event belongs
// to the message that was last seen at its offset.
//
// A [Recorder] is safe for concurrent use. Recording never waits for a disk or another node. Without
// a policy it costs the callers one atomic load.
package history
