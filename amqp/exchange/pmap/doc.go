// Package pmap provides persistent (immutable) maps. An update returns a new map that shares
// structure with the old one, in O(log n) time. Routing tables are built from them, so readers need
// no lock and adding a binding never copies a whole table.
//
// [Strings] has string keys and [IDs] has integer keys. Their zero values are empty maps. They may
// be copied freely and read concurrently.
//
// Both are hash tries with 32 children per node (Bagwell, "Ideal Hash Trees"). Strings come from
// clients, so they are hashed with a random seed that prevents crafted collisions. Iteration order
// is fixed for a given map, but for Strings it differs between processes.
package pmap
