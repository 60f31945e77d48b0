// Package check is how a command of migration, backup, restore, standby or undo ends: it compares what
// is there now with what it promised, and puts the findings into a [Report].
//
// A failure is something promised that is missing, is different, or cannot be checked. The command is
// then no success. What a command leaves out by design is announced, and recorded as a loss if its
// messages are gone. That changes no exit code.
//
// The command reads both ends itself, because only it knows what it promised. It reads them anew when
// it is repeated, and never answers from a record of its steps. It compares only what clients and
// timers cannot change meanwhile: a queue that runs may lose messages to consumers, a TTL or a limit.
//
// A report travels as an adminv1.Check in the command's answer. brokerctl prints it, and takes its exit
// code from [Err].
//
// A Report is safe for concurrent use.
package check
