// Package exchange implements the routing tables of exchanges. A [Table] holds the bindings of one
// exchange and maps a message to its destinations. [Lookup] returns the [Type] for a name from
// exchange.declare; a Type creates empty tables and validates arguments and bindings.
//
// Besides direct, fanout, topic and headers, there are these types, named after RabbitMQ's:
//
//   - x-consistent-hash and x-modulus-hash choose one destination by a hash. All nodes with the
//     same bindings make the same choice, though not the one that RabbitMQ would make.
//   - x-random and x-local-random choose one destination at random.
//   - x-delayed-message routes like another type. [Delay] returns how long to hold a message first.
//   - x-recent-history routes like fanout. [HistoryLength] and [InHistory] say which messages to
//     keep for later bindings.
//   - x-jms-topic routes by the topic selectors of RabbitMQ's JMS client.
//   - x-federation-upstream is declared by a federation link. It routes like fanout, except for
//     messages that have no hops left or have been at the other end, see [Site].
//
// cluster/routing builds the tables and interprets their destinations. This package stores no
// messages, does not follow exchange-to-exchange bindings, and does no I/O.
//
// A Table is immutable. [Table.With] and [Table.Without] return a new table that shares structure
// with the old one, in O(log n) time. Any number of goroutines may match concurrently, without
// locks and normally without allocating.
package exchange
