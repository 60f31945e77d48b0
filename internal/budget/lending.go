package budget

// SetSpare tells the budget how many bytes the node can spare for input and output, including what
// they hold now. They then grow beyond their shares, so that nobody waits while memory is free.
func (b *Budget) SetSpare(bytes int64) {
	b.spare.Store(bytes)
	b.Output.Resize(min(max(bytes-b.Input(), b.Memory()/4), b.Memory()/2))
	b.users.mu.Lock()
	defer b.users.mu.Unlock()
	b.users.serve()
}

// Input returns the bytes of all uses.
func (b *Budget) Input() int64 { return b.usedFrom(0) }

// usedFrom returns the bytes of first and all later uses.
func (b *Budget) usedFrom(first Use) (n int64) {
	for u := first; u < uses; u++ {
		n += b.Used(u)
	}
	return n
}

// bounds returns the bytes up to which the pool grants large reservations, and small ones.
func (p *pool) bounds() (large, all int64) {
	b := p.budget
	half := b.Share(p.use) / 2
	// While the queues are behind, more input would only wait in memory instead of in the sockets.
	if large = half; p == &b.users && !b.Full(InFlight) {
		spare := b.spare.Load() - b.Output.Used() - b.usedFrom(InFlight) - b.Aside()
		large = max(half, min(spare, b.Memory()/3))
	}
	return large, large + half
}

// modest reports whether the owner of a would hold so little with n more bytes that it may pass the
// line. free is what would be left for small reservations. Such owners have a reserve beyond that, of
// which each takes at most a third, so that no other owner can make them wait.
func (p *pool) modest(a *Account, n, free int64) bool {
	held := p.owners[a.owner]
	others := len(p.owners) > 1 || len(p.owners) == 1 && held == 0
	return others && max(held, a.counted)+n <= (free+p.budget.Share(p.use)/2)/2
}

// attribute adds n bytes to an owner.
func (p *pool) attribute(owner string, n int64) {
	if p.owners == nil {
		p.owners = make(map[string]int64)
	}
	if p.owners[owner] += n; p.owners[owner] == 0 {
		delete(p.owners, owner)
	}
}
