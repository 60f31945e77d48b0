package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// coverage is the set of pairs of parts that have met. Two features meet on one lane. An event meets
// all lanes and events of its run, provided that it was carried out.
type coverage map[[2]part]bool

func (c coverage) add(s scenario, done parts) {
	for _, l := range s.Lanes {
		all := slices.Concat(l, done)
		for _, a := range all {
			for _, b := range all {
				c[[2]part{a, b}] = true
			}
		}
	}
}

// table returns a matrix of all pairs, and counts those that have met and those that can.
func (c coverage) table() (text string, met, possible int) {
	var b strings.Builder
	b.WriteString("each part against those above it: + met, ? not met, . cannot meet\n")
	for i, p := range allParts {
		fmt.Fprintf(&b, "%24s ", p)
		for _, q := range allParts[:i] {
			switch {
			case c[[2]part{p, q}]:
				b.WriteByte('+')
				met, possible = met+1, possible+1
			case parts{p, q}.possible():
				b.WriteByte('?')
				possible++
			default:
				b.WriteByte('.')
			}
		}
		b.WriteByte('\n')
	}
	return b.String(), met, possible
}
