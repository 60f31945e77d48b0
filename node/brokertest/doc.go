// Package brokertest runs a real broker inside a Go test, in place of a RabbitMQ container.
//
//	func TestOrders(t *testing.T) {
//		broker := brokertest.Start(t)
//		conn, err := amqp.Dial(broker.URL())
//		...
//	}
//
// Each broker has its own loopback ports and data, so tests can run in parallel. It stops when its
// test ends, and leaves no file or goroutine. Its warnings go to the test's log.
//
// A broker has the default settings, except that all protocols listen and classic queues do not
// sync to disk. It reads no configuration file and no BROKERD_* variable, but follows OTEL_*.
// Unlike brokerd it does not wrap unix.Mmap, so a disk that fills up or fails may end the process.
//
// Failures end the test with Fatal, so call [Start], [Broker.Stop] and [Broker.Restart] from the
// test's goroutine. The methods that return addresses are safe for concurrent use.
//
// The API of this package is stable; see docs/stability.md.
package brokertest
