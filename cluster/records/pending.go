package records

// Pending calls visit with the batches that the node's previous run has left unstored. It must precede
// Resume and Add.
func (w *Writer) Pending(visit func(entries []byte)) {
	for _, r := range w.sealed {
		visit(r.Entries)
	}
}

// Idle reports whether all entries so far are stored or dropped.
func (w *Writer) Idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.waiting.streamBacklogs)+len(w.sealed) == 0
}
