package filter

import (
	"fmt"
	"slices"
)

// Limits of the work for one message, for a whole filter set or Selector.
const (
	MaxLookups  = 500 // each is a pass over the message's properties
	MaxSearches = 64  // each takes up to MaxSteps
)

// The bytes of compiled parts.
const (
	tokenBytes = 64
	termBytes  = 128
	textBytes  = 5 // for each byte of the source: a copy, or a rune of a pattern
)

// Cost is what a Filter or a Selector takes.
type Cost struct {
	Bytes             int // of memory, estimated
	lookups, searches int
}

// addPattern counts a LIKE. Only a % before its end makes it search.
func (c *Cost) addPattern(p pattern) {
	if i := slices.Index(p, anyRun); i >= 0 && i < len(p)-1 {
		c.searches++
	}
}

// Check returns an error if c exceeds a limit. Compiling does not apply these limits, because a
// stored selector may predate them.
func (c Cost) Check() error {
	if c.lookups > MaxLookups {
		return fmt.Errorf("it reads %d fields of each message, want at most %d", c.lookups, MaxLookups)
	}
	if c.searches > MaxSearches {
		return fmt.Errorf("it has %d LIKE patterns with a %% before their end, want at most %d", c.searches, MaxSearches)
	}
	return nil
}
