// Package certs manages TLS certificate files. [Source] supplies a listener's certificates and
// reloads them when they change. [Create] generates a certificate authority and node certificates
// for a test cluster.
//
// The node passes a Source to its listeners, and brokerctl calls Create. A Source is safe for
// concurrent use. It has no goroutine: it checks its files when a client connects.
package certs
