// Package spool keeps an output that blocks, such as a log file on a hung disk, from blocking those
// who write to it.
//
// While the output keeps up, a write returns only when it is done, so a crash loses no line.
// Otherwise lines wait in a bounded buffer, and those that do not fit are dropped and counted.
package spool
