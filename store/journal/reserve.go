package journal

import "time"

// reserveAfter is how long writes wait for room before they use the reserve. By then the node's
// disk alarm has blocked the publishers, which would otherwise fill the reserve too.
const reserveAfter = 2 * time.Second

// KeepReserve makes the journal hold one free file back for a full disk. It is for logs whose
// entries free disk space, and thus must be written when there is none.
func (j *Journal) KeepReserve() { j.reserve.Store(1) }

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

// quietTime is how long after starting a file the journal counts as busy.
const quietTime = 2 * time.Second

// Shrink removes the files that no log needs, except for one. It does nothing to a busy journal,
// which is about to reuse them.
func (j *Journal) Shrink() {
	var trimmed removal
	_ = j.call(func(w *writer) { // Trouble reports a failure
		if w.commit(j.take()); w.failed != nil || time.Since(w.began) < quietTime {
			return
		}
		select {
		case m := <-w.made:
			w.addReserve(m)
		default:
		}
		if w.since = w.files[len(w.files)-1]; len(w.free) > 0 && w.rollFrees() {
			w.rollNow()
			w.began = time.Time{}
		}
		w.trim(1)
		trimmed = w.trimmed
	})
	trimmed.wait()
}
