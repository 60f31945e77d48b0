// Package adminv1 is the client of brokerd's admin API, which brokerctl uses too. Any node answers for
// the whole cluster.
//
// Each call carries a password or a token in the metadata "authorization", as in HTTP. The manual has the
// rules for all calls in docs/grpc.md, and examples/grpc is a complete program.
package adminv1
