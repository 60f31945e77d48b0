package stream

// StoredLag returns the highest lag of the stored offsets in a response to OpList.
func (r *Response) StoredLag() (lag uint64) {
	for _, o := range r.Offsets {
		lag = max(lag, o.Lag)
	}
	return lag
}

// ReaderLag returns the highest lag of the connected consumers in a response to OpList.
func (r *Response) ReaderLag() (lag uint64) {
	for _, c := range r.Readers {
		if !c.Join {
			lag = max(lag, c.Lag)
		}
	}
	return lag
}

// Missed returns how many messages after a stored offset have been deleted.
func (st *Stats) Missed(stored uint64) uint64 {
	return st.Count(stored+1, st.First) // BeforeFirst+1 is 0
}
