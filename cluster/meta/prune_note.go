package meta

import (
	"encoding/json"
	"strconv"

	"github.com/brokerd/brokerd/internal/sorted"
)

// PruneNote lists, by their IDs, the queues that a prune has unbound and has yet to delete. It is stored
// with that change, so that the cluster completes a prune whose node has crashed. It is a parameter that
// no listing shows, and is never empty.
type PruneNote []uint64

const pruneNoteComponent = "prune-note"

func (p *Parameter) isPruneNote() bool { return p.VHost == "" && p.Component == pruneNoteComponent }

func (n PruneNote) name() string { return strconv.FormatUint(n[0], 10) }

// Put returns the command that stores n.
func (n PruneNote) Put() Command {
	value, _ := json.Marshal(n) // numbers always encode
	return PutParameter{Parameter{Component: pruneNoteComponent, Name: n.name(), Value: value}}
}

// Delete returns the command that removes n. It fails with ErrNoParameter if n is gone.
func (n PruneNote) Delete() Command {
	return DeleteParameter{Component: pruneNoteComponent, Name: n.name()}
}

// PruneNotes returns the notes of the unfinished prunes.
func (s *State) PruneNotes() (list []PruneNote) {
	for p := range sorted.Under(s.parameters, key("", pruneNoteComponent)) {
		var n PruneNote
		if json.Unmarshal(p.Value, &n) == nil && len(n) > 0 {
			list = append(list, n)
		}
	}
	return list
}
