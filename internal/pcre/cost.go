package pcre

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// The length of an expression says little about its cost: the seven bytes a{1000} compile to a
// thousand instructions. This file estimates the cost from the syntax tree, without compiling.

// Use is what an expression is matched against. Its value is the most steps that one match may take.
// A step takes about 10 ns.
type Use int

// The uses.
const (
	ForNames    Use = 2_000_000 // each object once, or once for each request
	ForMessages Use = 500_000   // each message
)

const (
	maxSource = 64 << 10 // bytes
	// maxInstructions admits any list of names of that length.
	maxInstructions = 100_000
	// maxWideClasses bounds the classes that take the parser kilobytes or milliseconds each.
	maxWideClasses = 100
	// countedInstructions is where an estimate stops. Package regexp compiles no more.
	countedInstructions = 4 << 20
)

// The sizes of a compiled expression's parts, in bytes.
const (
	programBytes     = 512
	instructionBytes = 50  // with the spare capacity of their slice
	nodeBytes        = 112 // of the syntax tree; instructions point into its leaves
	runeBytes        = 6
	backtrackerBytes = 16 // for each byte of its source
)

var (
	ignoresCase = regexp.MustCompile(`\(\?\^?[a-zA-Z]*i`)
	wideRange   = regexp.MustCompile(`-(?:\\[QE])*(?:\\[xo]\{|\\u|[^\x00-\x{7ff}])`)
)

// wideClasses counts the Unicode properties in expr, and the ranges in which the parser may have to
// fold the case of thousands of characters. It can count too many.
func wideClasses(expr string) int {
	n := strings.Count(expr, `\p`) + strings.Count(expr, `\P`)
	if strings.Contains(expr, "[") && ignoresCase.MatchString(expr) {
		n += len(wideRange.FindAllStringIndex(expr, maxWideClasses+1))
	}
	return n
}

// CheckCost returns an error if expr takes too much memory, or too much time for its use. It leaves
// invalid expressions to Compile.
func CheckCost(expr string, use Use) error {
	if len(expr) > maxSource {
		return fmt.Errorf("it has %d bytes, want at most %d", len(expr), maxSource)
	}
	if wideClasses(expr) > maxWideClasses {
		return fmt.Errorf("it has more than %d Unicode classes", maxWideClasses)
	}
	switch c := costOf(expr); {
	case c.instructions > maxInstructions:
		return fmt.Errorf("its repetitions compile to more than %d instructions", maxInstructions)
	case c.steps > int(use):
		return fmt.Errorf("a match can take more than %d steps: begin it with ^, or repeat less", use)
	}
	return nil
}

// Size estimates the bytes of the result of Compile.
func Size(expr string) int {
	c := costOf(expr)
	return c.bytes + c.instructions*instructionBytes
}

// cost is the sum over the programs of an expression.
type cost struct {
	instructions int
	steps        int // of one match with the worst name of maxName bytes
	bytes        int // beside the instructions
}

// costOf follows compile.
func costOf(expr string) (c cost) {
	if c.addProgram(expr) {
		return c
	}
	t, err := translate(expr)
	if err != nil {
		return cost{bytes: backtrackerBytes * len(expr)}
	}
	for _, stage := range append(t.conditions, condition{expr: t.linear}) {
		if !c.addProgram(stage.expr) {
			t.loose = true
		}
	}
	c.bytes += backtrackerBytes * len(t.full)
	if t.loose { // its time is limited, but its stack has an entry for each of these
		c.instructions = max(c.instructions, t.repeats)
	}
	return c
}

// addProgram returns false if package regexp refuses expr.
func (c *cost) addProgram(expr string) bool {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return false
	}
	c.walk(tree, positions{0, maxName})
	s := shapeOf(tree)
	c.bytes += programBytes + len(expr) + s.leaves*nodeBytes + s.runes*runeBytes
	if s.tableBytes() <= maxTableBytes {
		c.bytes += s.tableBytes()
	}
	return true
}

// positions are the offsets in a name at which a match can reach some instruction.
type positions struct{ first, last int }

func (p positions) count() int { return max(min(p.last, maxName)-p.first+1, 0) }

func (p positions) after(n int) positions { return positions{p.first + n, p.last + n} }

func (p positions) or(q positions) positions {
	return positions{min(p.first, q.first), max(p.last, q.last)}
}

// add counts instructions. Package regexp runs each at most once for a position.
func (c *cost) add(instructions int, at positions) {
	c.instructions += instructions
	c.steps += instructions * at.count()
}

// walk counts the instructions of re, which begins at some positions, and returns where it ends.
func (c *cost) walk(re *syntax.Regexp, at positions) positions {
	if c.instructions > countedInstructions {
		return at
	}
	switch re.Op {
	case syntax.OpLiteral:
		c.instructions += len(re.Rune)
		c.steps += min(len(re.Rune), maxName) + at.count()*overlaps(re.Rune)
		return at.after(len(re.Rune))
	case syntax.OpCharClass, syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		c.add(1, at)
		return at.after(1)
	case syntax.OpBeginText:
		c.add(1, at)
		return positions{}
	case syntax.OpCapture:
		c.add(2, at)
		return c.walk(re.Sub[0], at)
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			at = c.walk(sub, at)
		}
		return at
	case syntax.OpAlternate:
		c.add(len(re.Sub)-1, at)
		end := c.walk(re.Sub[0], at)
		for _, sub := range re.Sub[1:] {
			end = end.or(c.walk(sub, at))
		}
		return end
	case syntax.OpQuest:
		return c.repeat(re.Sub[0], 0, 1, at)
	case syntax.OpStar, syntax.OpPlus:
		return c.repeat(re.Sub[0], 0, -1, at)
	case syntax.OpRepeat:
		return c.repeat(re.Sub[0], re.Min, re.Max, at)
	}
	c.add(1, at)
	return at
}

// repeat is walk for least to most copies of re. A negative most means any number.
func (c *cost) repeat(re *syntax.Regexp, least, most int, at positions) positions {
	if most < 0 { // the last copy is a loop
		if least > 1 {
			at = c.repeat(re, least-1, least-1, at)
		}
		at.last = max(at.last, maxName)
		c.add(1, at)
		return at.or(c.walk(re, at))
	}
	if most == 0 {
		c.add(1, at)
	}
	for range least {
		at = c.walk(re, at)
	}
	end := at
	for range most - least {
		c.add(1, at)
		at = c.walk(re, at)
		end = end.or(at)
	}
	return end
}

// overlaps bounds how many partial matches of a literal there can be at one position.
func overlaps(literal []rune) (n int) {
	for _, r := range literal[:min(len(literal), maxName)] {
		if r == literal[0] {
			n++
		}
	}
	return n
}
