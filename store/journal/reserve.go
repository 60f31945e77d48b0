package journal

import "time"

// reserveAfter is how long writes wait for room before they use the reserve. By then the node's
// disk alarm has blocked the publishers, which would otherwise fill the reserve too.
const reserveAfter = 2 * time.Second

// KeepReserve makes the journal hold one free file back for a full disk. It is for logs whose
// entries free disk space, and thus must be written when there is none.
func (j *Journal) KeepReserve() { j.reserve.Store(1) }

// FileSize returns the number of bytes by which the journal grows.
func (j *Journal) FileSize() int64 { return j.opt.FileSize }

// spare returns the number of free files beyond the reserve; it is negative if that is missing.
func (w *writer) spare() int { return len(w.free) - int(w.j.reserve.Load()) }

// reserving returns the channel that delivers the missing reserve, or nil.
func (w *writer) reserving() <-chan made {
	if w.spare() < 0 {
		return w.made
	}
	return nil
}

func (w *writer) addReserve(m made) {
	if w.made = nil; m.err != nil {
		w.createAt = time.Now().Add(reserveAfter)
		return
	}
	w.free = append(w.free, m.f)
}

// rollFrees reports whether starting another file frees one.
func (w *writer) rollFrees() bool { return len(w.files) > 1 && w.oldest() != w.files[0] }
