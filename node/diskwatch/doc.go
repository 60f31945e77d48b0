// Package diskwatch finds out whether the disks of a node hang or fail, and when they work again.
//
// Once a second it writes and syncs a small file on each file system of the data directory, so it
// also notices the disk of an idle node. A full disk is no failure: the disk alarm covers it.
//
// Package node calls it, and decides what follows. The goroutine that judges never touches a disk.
package diskwatch
