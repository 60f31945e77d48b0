package queue

// The disk alarm blocks only clients. The broker's own moves go on under it, because they free as
// much as they write, though later. They wait when a disk is tight, that is, close to refusing writes.
// Dead letters and due messages then stay with their sender, as for an unreachable target. Small
// blocks are not merged, and delayed messages are not sorted again. If a merge or a page-out is refused,
// the old blocks, or the messages in memory, remain.

// Disks tells a queue where disk space is tight. Its methods must not block.
type Disks interface {
	// Tight reports whether a disk that stores the queue with this ID is tight.
	Tight(queue uint64) bool
	// WhenRoom calls again, from any goroutine, when that queue may be sent about a megabyte more.
	WhenRoom(queue uint64, again func())
}

// tight reports whether moves from q to the queue to must wait for room.
func (q *Queue) tight(to uint64) bool { return q.opts.Disks != nil && q.opts.Disks.Tight(to) }

// mayCopy reports whether the queue may write stored records a second time.
func (q *Queue) mayCopy() bool { return !q.log.refusing() && !q.tight(q.opts.ID) }

// hasSpace reports whether the disks of the target of s allow another batch. Otherwise the runner is
// woken when they do.
func (dl *deadLetters) hasSpace(s *sender) bool {
	q := dl.q
	if s.cramped = q.tight(s.to); !s.cramped || s.allowance > 0 {
		return true
	}
	if !s.asking && s.inFlight == 0 && len(s.waiting) > 0 {
		s.asking = true
		q.opts.Disks.WhenRoom(s.to, func() {
			q.post(&item{fn: func() { s.asking, s.allowance = false, maxLetterBytes }})
		})
	}
	return false
}

// cramped reports whether dead letters wait for disk space.
func (dl *deadLetters) cramped() bool {
	for _, s := range dl.senders {
		if s.cramped {
			return true
		}
	}
	return dl.routing > 0 && dl.q.tight(dl.q.opts.ID)
}
