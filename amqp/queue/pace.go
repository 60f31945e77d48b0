package queue

// A handoff must finish however fast clients publish. While it copies, publishers get one byte of
// their budget (Flow) back for every two bytes copied. Slower publishers are not affected.

// maxPaid bounds the credit in bytes that builds up while publishers are slow.
const maxPaid = 4 << 20

// pacedFlow is the budget of a publisher of a queue that is being copied.
type pacedFlow struct {
	d    *Handoff
	flow Flow
}

// Done implements Flow.
func (f *pacedFlow) Done(bytes int) {
	if !f.d.copying.Load() {
		f.flow.Done(bytes)
		return
	}
	f.d.q.post(&item{fn: func() {
		f.d.owed = append(f.d.owed, waiter{flow: f.flow, bytes: bytes})
		f.d.repay(0)
	}})
}

// Behind implements Flow.
func (f *pacedFlow) Behind(behind bool) { f.flow.Behind(behind) }

// repay credits the copied bytes and returns the budgets that they cover, or all budgets if the
// copy has ended.
func (d *Handoff) repay(copied int) {
	d.paid = min(d.paid+copied/2, maxPaid)
	for len(d.owed) > 0 && (d.paid > 0 || !d.copying.Load()) {
		w := d.owed[0]
		d.owed = d.owed[1:]
		d.paid -= w.bytes
		w.done(nil)
	}
}

// endCopy stops throttling publishers.
func (tr *transfer) endCopy() {
	if d := tr.copied; d != nil {
		tr.copied = nil
		d.copying.Store(false)
		d.repay(0)
	}
}
