package journal

import (
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A journal that cannot create its next file goes on in three steps: in files of the smallest size, in
// its reserve, and in small files again that take half of the floor of its Disk.

// reserveAfter is how long writes wait for room before they use the reserve. By then the node's
// disk alarm has blocked the publishers, which would otherwise fill the reserve too.
const reserveAfter = 2 * time.Second

// KeepReserve makes the journal hold one free file back for a full disk. It is for logs whose
// entries free disk space, and thus must be written when there is none.
func (j *Journal) KeepReserve() { j.reserve.Store(1) }

// Reserve says how many bytes of such entries the log may need. The reserve grows to the sum for all
// logs, up to the largest size of a file.
func (l *Log) Reserve(bytes int64) {
	j, more := l.j, bytes-l.owed.Swap(bytes)
	if sum := j.owed.Add(more); more > 0 && j.opt.sizeFor(sum) > j.opt.sizeFor(sum-more) {
		tasks.Signal(j.owes)
	}
}

// createSmall returns the smallest file that takes size bytes, or nil. It follows the attempt to create
// a usual one, which has failed with cause.
func (w *writer) createSmall(size int64, cause error) *file {
	disk, size := w.j.opt.Disk, w.j.opt.sizeFor(size)
	if len(w.free) == 0 && w.j.reserve.Load() > 0 {
		disk = belowFloor(disk)
	} else if size >= w.newSize {
		return nil
	}
	if !syserr.Is(cause, syscall.ENOSPC, syscall.EDQUOT) {
		return nil
	}
	w.createOn(disk, size)
	m := <-w.made
	w.made = nil
	if m.err != nil {
		return nil
	}
	return m.f
}

// spare returns the number of free files beyond the reserve; it is negative if that is missing.
func (w *writer) spare() int { return len(w.free) - int(w.j.reserve.Load()) }

// lacksReserve reports whether the reserve is missing, or too small by now.
func (w *writer) lacksReserve() bool {
	if w.j.reserve.Load() == 0 {
		return false
	}
	return len(w.free) == 0 || w.free[len(w.free)-1].size < w.reserveSize
}

// dropOutgrownReserve removes a reserve that a larger one has replaced. It may not be filled, so its
// syncs would be slow.
func (w *writer) dropOutgrownReserve() {
	for i, f := range w.free {
		if f.forReserve && f.size < w.free[len(w.free)-1].size {
			w.discard(i, i+1)
			return
		}
	}
}

// reserving returns the channel that delivers the missing reserve, or nil.
func (w *writer) reserving() <-chan made {
	if w.lacksReserve() {
		return w.made
	}
	return nil
}

func (w *writer) addReserve(m made) {
	if w.made = nil; m.err != nil {
		w.createAt = time.Now().Add(reserveAfter)
		return
	}
	w.addFree(m.f)
}

// collectMade adds the file that was being created to the free ones, if it is ready.
func (w *writer) collectMade() {
	select {
	case m := <-w.made:
		w.addReserve(m)
	default:
	}
}

// rollFrees reports whether starting another file frees one.
func (w *writer) rollFrees() bool { return len(w.files) > 1 && w.oldest() != w.files[0] }
