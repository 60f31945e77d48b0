// Package client is a minimal client of RabbitMQ's stream protocol, for the load generator and for
// tests. It talks to the address that it is given, and neither follows metadata nor reconnects.
// Publishing and receiving allocate nothing for a message.
package client
