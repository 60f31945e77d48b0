// Package filter selects AMQP 1.0 messages by their metadata. It implements the filters that a
// link's source may carry: the SQL and property filters of RabbitMQ (OASIS AMQP Filter Expressions)
// and the message selectors of JMS. A [Selector] does the same for the exchange type x-jms-topic.
//
// [Compile] turns a filter set into a tree of functions, or says why it cannot obey it.
// [Filter.Match] evaluates the tree on a parsed message with SQL's three-valued logic, and does not
// allocate. A Filter is immutable and safe for concurrent use.
//
// Filters come from clients, so their size is limited. Each operand costs at most one pass over a
// section of the message. Only LIKE can need more, and [MaxSteps] bounds it. [Cost] counts both.
package filter
