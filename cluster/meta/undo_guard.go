package meta

import (
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
)

// UndoGuard keeps undo on for a queue whose settings no longer ask for it. It is stored as a
// parameter, which earlier releases keep and ignore. Definitions do not include it.
type UndoGuard struct {
	// The names are in that of the parameter, because JSON changes text that is not UTF-8.
	VHost string `json:"-"`
	Queue string `json:"-"`
	Age   string `json:"age"`   // as for the policy key undo
	Until int64  `json:"until"` // Unix milliseconds after which it is deleted
}

const undoGuardComponent = "undo-guard"

func undoGuardName(vhost, queue string) string { return strconv.Quote(vhost) + strconv.Quote(queue) }

// Put returns the command that stores g.
func (g UndoGuard) Put() Command {
	value, _ := json.Marshal(g) // strings and a number always encode
	return PutParameter{Parameter{Component: undoGuardComponent, Name: undoGuardName(g.VHost, g.Queue), Value: value}}
}

// Delete returns the command that ends g. It fails with ErrNoParameter if g has ended.
func (g UndoGuard) Delete() Command {
	return DeleteParameter{Component: undoGuardComponent, Name: undoGuardName(g.VHost, g.Queue)}
}

// UndoGuard returns the guard that p holds, or nil. p may be nil.
func (p *Parameter) UndoGuard() *UndoGuard {
	if p == nil || p.VHost != "" || p.Component != undoGuardComponent {
		return nil
	}
	g := new(UndoGuard)
	if _, err := fmt.Sscanf(p.Name, "%q%q", &g.VHost, &g.Queue); err != nil || json.Unmarshal(p.Value, g) != nil {
		return nil
	}
	return g
}

// UndoGuard returns the guard of q, or nil.
func (s *State) UndoGuard(q *Queue) *UndoGuard {
	return s.Parameter("", undoGuardComponent, undoGuardName(q.VHost, q.Name)).UndoGuard()
}

// UndoGuards yields all guards.
func (s *State) UndoGuards() iter.Seq[*UndoGuard] {
	return func(yield func(*UndoGuard) bool) {
		for p := range s.ParametersIn("") {
			if g := p.UndoGuard(); g != nil && !yield(g) {
				return
			}
		}
	}
}
