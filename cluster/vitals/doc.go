// Package vitals decides whether a node is clearly slower than the others of its cluster.
//
// Each node samples three delays about once a second: how late its timer fires, how long a synced
// write takes, and the round trip to a majority. It sends their medians to the others, and judges
// only itself. It is slow if nearly all its recent samples far exceed the medians of enough nodes
// to form a majority without it. So a single pause changes nothing, and neither does a load that
// slows all nodes. Nodes are never compared in a resource that they share.
//
// Package membership takes the samples and acts on the verdict. A [Judge] has no clock and does no
// I/O, and its caller serializes all calls.
package vitals
