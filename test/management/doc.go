// Package management tests the gRPC API, the HTTP API and the standby cluster on whole nodes. The
// name of a file begins with its subject.
package management
