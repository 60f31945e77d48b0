// Package protocols tests AMQP 1.0, MQTT, STOMP, shovels and federation on whole nodes, and runs the
// suite that every protocol must pass. The name of a file begins with its subject.
package protocols
