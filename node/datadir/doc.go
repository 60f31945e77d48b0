// Package datadir opens a node's data directory. It creates and marks a new directory, refuses one
// that brokerd did not create, and holds a lock so that only one process writes to it. Package node
// opens the directory first and closes it last. The message store and the Raft logs manage their
// own files inside it.
//
// A [Dir] is safe for concurrent use, except for Close.
package datadir
