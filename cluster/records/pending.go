package records

// Pending calls visit with the batches that the node's previous run has left unstored. It must precede
// Resume and Add.
func (w *Writer) Pending(visit func(entries []byte)) {
	for _, r := range w.sealed {
		visit(r.Entries)
	}
}
