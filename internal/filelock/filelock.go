// Package filelock takes exclusive locks on files. The system releases them when the process ends.
//
// Closing a file is not enough to release its lock. A child process shares all open files between
// its fork and its exec, and keeps their locks meanwhile. A program that embeds a node and also runs
// other programs would then find its own directory in use at a restart.
package filelock

import (
	"errors"
	"os"
)

// ErrLocked means that another open file holds the lock, in this process or in another.
var ErrLocked error = errLocked

// Try locks f, or returns ErrLocked. It does not wait.
func Try(f *os.File) error { return tryLock(f) }

// Close releases the lock that Try has taken, and closes f.
func Close(f *os.File) error {
	unlocked := unlock(f)
	return errors.Join(unlocked, f.Close())
}
