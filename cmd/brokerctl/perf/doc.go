// Package perf is the load generator behind "brokerctl perf". It publishes to and consumes from any
// AMQP 0-9-1 broker, and reports rates and latencies. It can also verify that every message arrived
// once and in order.
//
// [Run] accepts [Options] and returns a [Report]. It declares the queues, exchange and bindings on
// a separate connection, starts the consumers and then the producers, prints a line for each
// interval, and finally deletes what it declared.
//
// A generator that is slower than the broker measures only itself, so the package uses no client
// library. A producer copies prepared frames into a buffer and writes many messages with one system
// call. In each body it changes only the stamp: 16 bytes that hold the send time and identify the
// message. A consumer parses frames in place in a large buffer, and acknowledges the messages of
// one read together. Neither allocates, locks or reads the clock for each message.
//
// A producing connection has two goroutines: one writes, and one reads confirms. They track
// unconfirmed messages in a shared window. A consuming connection has one goroutine. Counters are
// atomic, and latencies go to a few histograms with a lock each; both are updated once for each
// read or write. Run waits for these goroutines.
//
// With [Options].StreamURIs producers and consumers speak RabbitMQ's stream protocol instead
// (streamproto.go), and with [Options].AMQP10 they speak AMQP 1.0 (amqp10*.go). The queues are
// still declared and deleted over 0-9-1. With an mqtt:// URI they speak MQTT 3.1.1 (mqtt.go).
//
// [Options].Services gives up the batching and the identical messages (services.go).
//
// An [Operation] measures round trips instead. Each client is then one goroutine that waits for the
// broker's answer before it continues.
//
// Scheduling, the window, stamps, verification and the summary use neither sockets nor clocks, so
// they are tested without a broker.
package perf
