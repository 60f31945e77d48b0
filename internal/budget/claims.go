package budget

import (
	"cmp"
	"slices"
)

// Claim is what a client holds or waits for.
type Claim struct {
	Client Client
	Bytes  int64
}

// Line is a share of the budget for which clients wait.
type Line struct {
	Share   int64   // bytes
	Waiting []Claim // in their order
	Holding []Claim // above the allowance, largest first
}

// Lines returns the lines that are not empty: that of the users, and that of the handshakes.
func (b *Budget) Lines() (lines []Line) {
	for _, p := range []*pool{&b.users, &b.strangers} {
		var l Line
		p.mu.Lock()
		_, l.Share = p.bounds()
		for _, w := range p.line {
			l.Waiting = append(l.Waiting, Claim{w.account.client, w.bytes})
		}
		for a := range p.holders {
			l.Holding = append(l.Holding, Claim{a.client, a.counted})
		}
		p.mu.Unlock()
		if len(l.Waiting) > 0 {
			slices.SortFunc(l.Holding, func(x, y Claim) int { return cmp.Compare(y.Bytes, x.Bytes) })
			lines = append(lines, l)
		}
	}
	return lines
}
