package pcre

import (
	"regexp"
	"regexp/syntax"
)

// For a short expression that begins with ^, package regexp builds tables to match in one pass. Each
// instruction gets a copy of all characters that may follow, so ^\pL{1,255}$ takes 4 MB.

// maxTableBytes is the most memory that those tables are worth.
const maxTableBytes = 64 << 10

// compileLinear is regexp.Compile without larger tables.
func compileLinear(expr string) (*regexp.Regexp, error) {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if shapeOf(tree).tableBytes() > maxTableBytes {
		// An empty group changes no match, but hides the ^. It can fail only at a limit of size.
		if re, err := regexp.Compile("()" + expr); err == nil {
			return re, nil
		}
	}
	return regexp.Compile(expr)
}

// shape counts the parts of a syntax tree.
type shape struct {
	leaves, runes int // repetitions share these
	choices       int // the runes that can begin a leaf
	// These count each repetition.
	characters, tables int
}

func shapeOf(re *syntax.Regexp) shape {
	if re.Op == syntax.OpLiteral {
		return shape{leaves: 1, runes: len(re.Rune), choices: 2, characters: len(re.Rune)}
	}
	s := shape{runes: len(re.Rune), choices: len(re.Rune), tables: 1}
	if re.Op == syntax.OpCharClass {
		s.leaves = 1
	} else if re.Op == syntax.OpAlternate {
		s.tables = len(re.Sub)
	}
	for _, sub := range re.Sub {
		inner := shapeOf(sub)
		s.leaves += inner.leaves
		s.runes += inner.runes
		s.choices += inner.choices
		s.characters += inner.characters
		s.tables += inner.tables
	}
	copies := max(1, re.Min, re.Max)
	s.characters *= copies
	s.tables *= copies
	return s
}

// tableBytes bounds the size of the tables.
func (s shape) tableBytes() int {
	const entryBytes = 64
	return (s.characters+s.tables)*entryBytes + s.tables*s.choices*runeBytes
}
