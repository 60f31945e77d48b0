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

// lacksReserve reports whether the reserve is missing, or smaller than new files are by now.
func (w *writer) lacksReserve() bool {
	if w.j.reserve.Load() == 0 {
		return false
	}
	return len(w.free) == 0 || w.free[len(w.free)-1].size < w.newSize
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
