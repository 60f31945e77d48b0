package ctl

import (
	"slices"

	"github.com/brokerd/brokerd/admin/client/output"
)

// owned is an object that files of definitions can manage.
type owned interface{ GetOwner() string }

const ownerColumn = "owner"

// withOwner appends the owner to the columns of a list. The columns themselves lack it, because other
// commands append to them, and new columns go last.
func withOwner[T owned](columns output.Columns[T]) output.Columns[T] {
	return append(slices.Clip(columns), output.Column[T]{Name: ownerColumn, Get: func(o T) any { return o.GetOwner() }, Extra: true})
}

// andOwner appends the owner of an object to all else that is shown of it.
func andOwner(shown output.Object, of owned) output.Object {
	return append(shown, output.Member{Name: ownerColumn, Value: of.GetOwner()})
}
