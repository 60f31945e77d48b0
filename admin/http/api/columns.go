package api

import "strings"

// columns are the fields of an object that a client wants to see, and what it wants of them; nil stands for everything.
type columns struct {
	fields map[string]*columns
}

// newColumns reads names with commas between them, and with points between the names of an object and its field.
func newColumns(list string) *columns {
	root := &columns{fields: make(map[string]*columns)}
	for path := range strings.SplitSeq(list, ",") {
		root.want(path)
	}
	return root
}

func (c *columns) want(path string) {
	name, rest, nested := strings.Cut(path, ".")
	sub, known := c.fields[name]
	switch {
	case !nested:
		c.fields[name] = nil
	case known && sub == nil: // all of it
	default:
		if sub == nil {
			sub = &columns{fields: make(map[string]*columns)}
			c.fields[name] = sub
		}
		sub.want(rest)
	}
}

// has says whether something of a field is wanted.
func (c *columns) has(name string) bool {
	if c == nil {
		return true
	}
	_, ok := c.fields[name]
	return ok
}

// count returns how many of n fields are wanted at most.
func (c *columns) count(n int) int {
	if c == nil {
		return n
	}
	return len(c.fields)
}

// of returns what is wanted of a field.
func (c *columns) of(name string) *columns {
	if c == nil {
		return nil
	}
	return c.fields[name]
}

// top returns c with all of each field that something is wanted of.
func (c *columns) top() *columns {
	if c == nil {
		return nil
	}
	all := &columns{fields: make(map[string]*columns, len(c.fields))}
	for name := range c.fields {
		all.fields[name] = nil
	}
	return all
}

// pick returns the part of o that is wanted.
func (c *columns) pick(o *object) *object {
	if c == nil {
		return o
	}
	part := newObject(c, len(o.fields))
	for _, f := range o.fields {
		part.add(f.name, f.value)
	}
	return part
}
