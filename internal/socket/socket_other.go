//go:build !unix

package socket

import "errors"

// Usable is false elsewhere than on Unix: a read buffer is held while its connection is idle, and
// all is written by goroutines.
const Usable = false

// Read is not there.
func Read(uintptr, []byte) (n int, again bool, err error) { return 0, false, errors.ErrUnsupported }

// ReadBoth is not there.
func ReadBoth(uintptr, []byte, []byte) (n int, again bool, err error) {
	return 0, false, errors.ErrUnsupported
}

// Write is not there.
func Write(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }
