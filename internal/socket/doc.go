// Package socket reads and writes TCP sockets with few goroutine and thread wake-ups, which
// dominate the cost at moderate message rates. Client connections and connections between nodes use
// it. It knows no protocol.
//
// [Socket] offers a write that never blocks, so that a goroutine can send without waking a writer.
// [Turns] keeps readers that always have input from starving other connections. [KeepSpare]
// reserves file descriptors for storage by refusing new connections. [Idle] waits for many sockets
// with one goroutine.
//
// A Socket allows one reader and one writer at a time. A Turns belongs to its reader.
package socket
