// Package definitions exports, compares and imports definitions: a broker's virtual hosts, users,
// permissions, parameters, policies, queues, exchanges and bindings, in RabbitMQ's JSON format
// (docs/behaviour.md 19). Definitions contain no messages. The admin API calls the package, and so
// does a node that loads a file when it starts.
//
// [Export] builds [Definitions] from the cluster's metadata, and [Parse] builds them from a file.
// [Definitions.AppendJSON] writes them. [Diff] compares them with the metadata and returns a
// [Plan], which lists what to create, update and delete. [Execute] stages a plan in a
// cluster.Draft, and commits that as one change; an import skips the deletions. [Load] parses and
// imports a file or a directory.
//
// Parse and Diff make every check that the broker would make, so a file with a mistake changes
// nothing. Each reported problem names the file, line, column, field and value, and says what is
// allowed. [ParseValid] and [Fit] skip invalid entries instead.
//
// As in RabbitMQ, an existing queue or exchange that differs from the file is a conflict, and stays as
// it is. [Terms] can alter its arguments instead, and give the objects an owner. AMQP field tables map to JSON by RabbitMQ's rules: an integer is a long,
// a number with a decimal point or an exponent is a double, and null is void. An export warns about
// values that JSON cannot represent, such as NaN or invalid UTF-8.
//
// [ParseFiles] reads several files, also in YAML (docs/topology.md). A table of the fields tells it
// what an unquoted scalar means, and gives the [Schema]. [CheckFiles] checks files without a
// cluster, and [Definitions.CheckRoutes] verifies the routes that they expect.
//
// A [Target] translates an export into what a RabbitMQ takes, and says what becomes of the rest.
//
// Only Execute starts goroutines, and it waits for them. Definitions and plans are immutable and safe
// for concurrent use.
package definitions
