// Package protocolsuite holds the tests that every client protocol must pass, against a real
// broker.
//
// A protocol supplies a [Driver], which wraps a minimal client. [Run] checks the behaviour that
// package frontend promises for all protocols, and [Matrix] checks that messages pass between them.
// Run measures the allocations and the heap of the whole process, so its test must not be parallel.
package protocolsuite
