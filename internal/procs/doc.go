// Package procs lets a lightly loaded process run Go code on one processor at a time.
//
// With an idle processor at hand, Go's scheduler wakes another thread whenever one goroutine wakes
// another, and polls every 20 µs during a system call. A message passes several goroutines on each
// node, so under light load that is a third of the CPU time, and gains no latency. [Govern] therefore
// sets GOMAXPROCS to 1 while one processor is plenty, and restores Go's default when it is not.
//
// A system call that blocks gives its processor away, but a page fault does not. Code that may wait
// for the disk through a memory map calls [Prefault] first, or runs under [Hold]. So does code that
// computes for tens of milliseconds. Code that sizes something by the processors asks [Available].
//
// Only the command brokerd calls Govern. Without it the package changes nothing. All functions are
// safe for concurrent use.
package procs
