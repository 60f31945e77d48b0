package meta

import (
	"iter"

	"github.com/brokerd/brokerd/internal/sorted"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// Author is the user who set a parameter that the cluster acts on in that user's name.
type Author struct {
	Name string // see auth.Identity.Key; empty for the administrator at the node's socket
	// Administrator grants all rights, whatever becomes of the user.
	Administrator bool
}

// Enabled reports whether p was checked and has an author. A shovel or an upstream without one must
// not run: releases before FeatureJobs stored them for any policymaker.
func (p *Parameter) Enabled() bool { return p.Author != Author{} }

// CountMoved records how many messages a shovel has moved, for the node that runs it next. Only the
// key, Revision and Moved of Parameter matter. It never lowers the count, and does nothing if the
// parameter has been deleted or set again.
type CountMoved struct{ Parameter Parameter }

func (c CountMoved) apply(t *txn) (Result, error) {
	if old, ok := t.parameters.Get(c.Parameter.key()); ok && old.Revision == c.Parameter.Revision && old.Moved < c.Parameter.Moved {
		next := *old
		next.Moved = c.Parameter.Moved
		put(t, t.parameters, &next)
	}
	return Result{}, nil
}

func (c CountMoved) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_CountMoved{CountMoved: c.Parameter.encode()}}
}

// JobKey identifies work that runs on one node at a time, such as a shovel.
type JobKey struct{ Kind, VHost, Name string }

// Assignment gives a job to one run of a node. It is void once that run has ended.
type Assignment struct {
	JobKey
	Owner Owner
	Epoch uint64 // counts the changes of the assignment, from 1
}

func (a *Assignment) key() []byte { return key(a.Kind, a.VHost, a.Name) }

// Assignment returns the assignment of a job, or nil if it has none.
func (s *State) Assignment(k JobKey) *Assignment { return get(s.assignments, k.Kind, k.VHost, k.Name) }

// Assignments yields all assignments.
func (s *State) Assignments() iter.Seq[*Assignment] { return sorted.Under(s.assignments, nil) }

// AssignJobs replaces assignments, or deletes those with a zero Owner. Each Epoch is the one that
// the proposer saw, 0 for none. An entry whose assignment has changed since is skipped.
type AssignJobs struct{ Assignments []Assignment }

func (c AssignJobs) apply(t *txn) (Result, error) {
	for _, a := range c.Assignments {
		var epoch uint64
		if old, ok := t.assignments.Get(a.key()); ok {
			epoch = old.Epoch
		}
		switch {
		case a.Epoch != epoch:
		case a.Owner == Owner{}:
			remove(t, t.assignments, a.key())
		default:
			a.Epoch++
			put(t, t.assignments, &a)
		}
	}
	return Result{}, nil
}

func (c AssignJobs) encode() *metav1.Command {
	m := new(metav1.AssignJobs)
	for _, a := range c.Assignments {
		m.Assignments = append(m.Assignments, a.encode())
	}
	return &metav1.Command{Kind: &metav1.Command_AssignJobs{AssignJobs: m}}
}

func decodeAssignJobs(m *metav1.AssignJobs) (c AssignJobs) {
	for _, a := range m.GetAssignments() {
		c.Assignments = append(c.Assignments, *decodeAssignment(a))
	}
	return c
}

func (a *Assignment) encode() *metav1.Assignment {
	return &metav1.Assignment{Kind: a.Kind, Vhost: []byte(a.VHost), Name: []byte(a.Name), Owner: a.Owner.encode(), Epoch: a.Epoch}
}

func decodeAssignment(m *metav1.Assignment) *Assignment {
	return &Assignment{JobKey{m.GetKind(), string(m.GetVhost()), string(m.GetName())}, decodeOwner(m.GetOwner()), m.GetEpoch()}
}
