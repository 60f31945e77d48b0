package diskread

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/syserr"
)

// Patience is how long data must stay unreadable before a node replaces it from another copy.
const Patience = time.Minute

// Remedy is the advice for an operator about an error for which OfDisk holds.
var Remedy = "check the disk: the node keeps its files and tries again; if sectors are lost for good, " +
	"stop the node and run " + shell.Server("salvage")

// Failed reports whether err means that data could not be read, and so is no sign of damage. That
// includes missing permissions and a lack of file descriptors or memory.
func Failed(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok || planted.On(planted.ReadErrorIsDamage) {
		return false
	}
	return !errno.Is(fs.ErrNotExist) || OfDisk(err)
}

// diskErrors come from a device, a file server, or a file system that cannot read its own records.
var diskErrors = []syscall.Errno{syscall.EIO, syscall.ESTALE, syscall.EBADMSG}

// OfDisk reports whether err is a failure of the storage itself, and not of the node's set-up.
func OfDisk(err error) bool {
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Op == "read" {
		if errno, ok := errors.AsType[syscall.Errno](e); ok && !syserr.Is(errno, syscall.EISDIR) {
			return true // drivers have many more codes
		}
	}
	return syserr.Is(err, diskErrors...)
}

// Retyped restores the cause of an error from a library that passes causes on only as text.
func Retyped(err error) error {
	for _, cause := range syserr.Numbers(diskErrors...) {
		if before, after, found := strings.Cut(err.Error(), cause.Error()); found {
			return fmt.Errorf("%s%w%s", before, cause, after)
		}
	}
	return err
}
