// Package placement decides which nodes vote, hold replicas and lead queues.
//
// [Zones] spreads the members of a Raft group, so that the loss of one zone leaves a majority.
// [Plan] lists the moves that bring existing queues there, and that even out the nodes.
//
// The package does no I/O, has no clock and keeps no state. Equal input gives equal output.
// Packages meta and leadership carry out its decisions.
package placement
