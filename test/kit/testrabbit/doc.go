// Package testrabbit runs a real RabbitMQ for tests, on free loopback ports.
//
// The environment says where each [Version] is installed, and a test is skipped without it. Each
// variable names the directory that contains lib/rabbitmq:
//
//	E2E_RABBITMQ_4   RabbitMQ 4.2.5, such as a conda environment with rabbitmq-server
//	E2E_RABBITMQ_3   RabbitMQ 3.10.8; /usr for Debian's package
//
// A start takes several seconds of CPU time. Tests therefore use a [Shared] server, each in its own
// vhosts. A test that kills the server, or looks at all of it, starts its own with [New].
package testrabbit
