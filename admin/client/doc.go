// Package client holds the parts of brokerctl that do not depend on a particular command:
//
//   - [Target] says which node to connect to and as which user, and dials it.
//   - [Config] is brokerctl's configuration file, which stores connection settings under names.
//   - [ParseArgument] converts a command-line argument to an AMQP field value, and [Plain] converts
//     such a value for printing.
//   - [Explain] and [ExitCode] turn errors of the admin API into messages and exit codes.
//
// The package prints nothing (see admin/client/output) and has no global state. Its functions may
// be called concurrently.
package client
