// Package cost says what the objects of a vhost take: the memory for which the vhost's share is
// charged (memory.go), and the limits on what is compiled from their text (compiled.go).
//
// The sizes are estimates. TestAccountsAgainstHeap compares them with the heap of a node, and a new
// kind of entity, argument or policy key needs a row there. All functions are pure, so the deletion
// of an object takes back exactly what its creation has charged.
package cost
