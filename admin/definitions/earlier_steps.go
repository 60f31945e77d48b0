package definitions

// addEarlier adds to the report of the last attempt what an earlier one has done before it failed. The
// last plan finds those objects unchanged, or gone.
func (r *Report) addEarlier(earlier Plan, prune bool) {
	at := make(map[string]int, len(r.Plan))
	for i := range r.Plan {
		at[r.Plan[i].Subject()] = i
	}
	for _, step := range earlier {
		i, found := at[step.Subject()]
		switch {
		case step.Action == Delete && prune && !found:
			r.Plan = append(r.Plan, step)
			r.Counts.Delete++
		case (step.Action == Create || step.Action == Update) && found && r.Plan[i].Action == Unchanged:
			r.Plan[i] = step
			r.Counts.Unchanged--
			*r.Counts.of(step.Action)++
		}
	}
}
