// Package policy validates policies and declaration arguments, and resolves them into the settings
// of a queue or exchange. Package cluster calls it when a queue is declared or a policy changes.
//
// A policy provides settings, such as max-length, for every queue or exchange in a vhost whose name
// matches its pattern. Patterns are regular expressions (package pcre) and match anywhere in the
// name unless anchored. An operator policy applies on top of that. It can set only some keys, and
// can only lower numeric limits.
//
// [Validate] checks a policy before it is stored, and [ArgumentRule] checks an argument. Both use
// one table of settings. [Compile] turns a vhost's policies into a [Set], which finds the values
// for a name. [QueueSettings] and [ExchangeSettings] combine those with the arguments and report
// the origin of each value.
//
// As in RabbitMQ, the matching policy and operator policy with the highest priority apply. A vhost
// can instead merge all matching policies: each key then comes from the highest-priority policy
// that sets it. A key that does not exist for the queue's type is skipped. Precedence among policy,
// operator policy and argument follows RabbitMQ key by key, except that overflow has one rule for
// all queue types.
//
// For a migration, [RabbitMQ] resolves settings as that broker does, and [InForce] compares them. It
// also knows which keys and arguments that broker lacks.
//
// The package does no I/O and starts no goroutines. A Set is immutable and safe for concurrent use.
package policy
