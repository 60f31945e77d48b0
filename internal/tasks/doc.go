// Package tasks tracks a node's background goroutines and stops them at shutdown. A broker has one
// [Tasks]. The cluster packages start goroutines through it and use its contexts to bound their
// waits.
//
// Shutdown has two steps. [Tasks.Refuse] rejects new tasks and cancels [Tasks.Staying], so that
// tasks which only wait for other nodes give up. [Tasks.Close] then waits for the remaining tasks
// and cancels [Tasks.Context].
//
// The package also has what such goroutines share: [Backoff], [Pace], [Ticks] and [Signal].
//
// A Tasks is safe for concurrent use.
package tasks
