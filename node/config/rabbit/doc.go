// Package rabbit translates RabbitMQ's configuration into brokerd's settings. cmd/brokerd calls it
// in RabbitMQ mode and for "config convert"; brokerctl asks it where the node's data is.
//
// Every input (rabbitmq.conf, Erlang terms, variables) first becomes entries with the keys of
// rabbitmq.conf, a later entry replacing an earlier one. The translation then takes the entries
// that it can honour. Each entry that is left gets its verdict from a table.
//
// The package writes no file. Notes have no values in them, because these may be passwords.
package rabbit
