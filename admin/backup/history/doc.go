// Package history is what a cluster remembers of its backups, so that it can tell when they have stopped.
// It also remembers restores, so that they can be repeated.
// The admin API stores what brokerctl reports, and the doctor and the metrics read it. The functions
// only read a meta.State and return commands, so they are safe for concurrent use.
package history
