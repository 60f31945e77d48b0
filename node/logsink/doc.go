// Package logsink writes log lines to a rotating file or to a syslog server. cmd/brokerd puts a
// spool in front of each writer, so a writer may block, and one goroutine at a time uses it.
//
// Files are named and scheduled as RabbitMQ's are, which log collectors and logrotate rules rely on.
package logsink
