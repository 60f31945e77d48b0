package journal

// Writes returns the number of writes so far.
func (j *Journal) Writes() int64 { return j.writes.Load() }
