package api

import "strings"

// columns is the tree of fields that a client has selected. nil selects everything.
type columns struct {
	fields map[string]*columns
}

// newColumns parses a comma-separated list of dotted paths.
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

// has reports whether any part of a field is selected.
func (c *columns) has(name string) bool {
	if c == nil {
		return true
	}
	_, ok := c.fields[name]
	return ok
}

// of returns the selection within a field.
func (c *columns) of(name string) *columns {
	if c == nil {
		return nil
	}
	return c.fields[name]
}

// top widens the selection to whole top-level fields.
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
