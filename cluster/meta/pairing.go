package meta

import (
	"fmt"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// PairRole is what a cluster is in a pair of a primary and a standby. The numbers are stored, and
// equal those of the admin API.
type PairRole uint8

// The roles. Only the first two serve clients.
const (
	Unpaired   PairRole = iota
	Primary             // it has a standby
	Yielding            // a primary that has stopped for a switchover
	Standby             // its queues are copies
	Promoting           // a standby whose forced promotion has begun
	Superseded          // a primary that has learned of such a promotion
)

// Pairing is a cluster's place in a pair. Package admin/standby encodes Spec and Progress. Spec holds
// a password, so a Pairing is never listed or exported.
type Pairing struct {
	Revision uint64 // counts the changes of all but Progress
	Role     PairRole
	Forced   bool // the cluster has become the primary without a switchover
	// Founder is the ID of the first primary. Names that other brokers know derive from it.
	Founder        string
	Spec, Progress []byte
}

// Rehearses reports whether the cluster is a standby that was detached and then promoted. Its former
// primary goes on beside it.
func (p Pairing) Rehearses() bool { return p.Forced && p.Founder == "" }

func (*Pairing) key() []byte { return nil }

// Pairing returns the zero value if the cluster has never been in a pair.
func (s *scalars) Pairing() Pairing {
	if s.pairing == nil {
		return Pairing{}
	}
	return *s.pairing
}

// Serves reports whether the cluster's role admits clients.
func (s *State) Serves() bool { return s.pairing == nil || s.pairing.Role <= Primary }

// NotServing is the error of a cluster that leaves its clients to the other one of its pair.
type NotServing string

func (e NotServing) Error() string { return string(e) }

// SwitchingOver is the Refusal of a cluster that yields.
const SwitchingOver NotServing = "this cluster is switching over to its standby"

// Refusal says why a cluster that does not serve refuses clients and changes.
func (s *State) Refusal() NotServing {
	switch s.Pairing().Role {
	case Yielding:
		return SwitchingOver
	case Superseded:
		return "this cluster's standby has been promoted, and is the primary now"
	}
	return "this cluster is a standby, and only its primary serves"
}

// UpdatePairing replaces the pairing, or only its Progress if Spec is empty, provided that Revision is
// the current one. Result.Created reports whether it was. An empty Progress keeps the stored one.
type UpdatePairing Pairing

func (c UpdatePairing) apply(t *txn) (Result, error) {
	old := t.Pairing()
	if c.Revision != old.Revision {
		return Result{}, nil
	}
	next := old
	if len(c.Spec) > 0 {
		next = Pairing(c)
		next.Revision++
	}
	if next.Progress = c.Progress; len(c.Progress) == 0 {
		next.Progress = old.Progress
	}
	t.pairing, t.changes = &next, append(t.changes, Change{Before: &old, After: &next})
	return Result{Created: true}, nil
}

func (c UpdatePairing) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_UpdatePairing{UpdatePairing: (*Pairing)(&c).encode()}}
}

// ChangesPairing reports whether c changes the pairing beyond its Progress.
func (c Change) ChangesPairing() bool {
	p, ok := c.After.(*Pairing)
	return ok && p.Revision != c.Before.(*Pairing).Revision
}

// WhilePaired is a command that has no effect once the pairing has another revision. So a node that
// still follows cannot change a promoted cluster. Errors: ErrInvalidArgument, and those of the command.
type WhilePaired struct {
	Revision uint64
	Command  Command
}

func (c WhilePaired) apply(t *txn) (Result, error) {
	if c.Revision != t.Pairing().Revision {
		return Result{}, fmt.Errorf("%w: the pairing has changed", ErrInvalidArgument)
	}
	return c.Command.apply(t)
}

func (c WhilePaired) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_WhilePaired{WhilePaired: &metav1.WhilePaired{Revision: c.Revision, Command: c.Command.encode()}}}
}

func (p *Pairing) encode() *metav1.Pairing {
	if p == nil {
		return nil
	}
	return &metav1.Pairing{Revision: p.Revision, Role: uint32(p.Role), Forced: p.Forced, Founder: p.Founder, Spec: p.Spec, Progress: p.Progress}
}

func decodePairing(m *metav1.Pairing) *Pairing {
	if m == nil {
		return nil
	}
	return &Pairing{m.GetRevision(), PairRole(m.GetRole()), m.GetForced(), m.GetFounder(), m.GetSpec(), m.GetProgress()}
}
