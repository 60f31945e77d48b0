//go:build unix && (!linux || race)

package socket

import "syscall"

// With the race detector these are used on Linux, too: it learns from them that what is read was
// written before.

func readNow(fd uintptr, b []byte) (int, error) { return syscall.Read(int(fd), b) }

func readBothNow(fd uintptr, a, _ []byte) (int, error) { return readNow(fd, a) }

func writeNow(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
