package meta

import metav1 "github.com/brokerd/brokerd/proto/meta/v1"

// Migration is the cluster's current or last migration from RabbitMQ. Package admin/migrate encodes
// its parts, which change at different rates. Spec holds a password, so a Migration is never listed
// or exported.
type Migration struct {
	Revision uint64 // counts the changes of Spec; 0 if there has been no migration
	Spec     []byte
	Seen     []byte
	Progress []byte
}

func (*Migration) key() []byte { return nil }

// Migration returns the migration, or the zero value if there has been none.
func (s *State) Migration() Migration {
	if s.migration == nil {
		return Migration{}
	}
	return *s.migration
}

// UpdateMigration replaces the parts of the migration that it does not leave empty, provided that
// its Revision is the current one. Result.Created reports whether it was.
type UpdateMigration Migration

func (c UpdateMigration) apply(t *txn) (Result, error) {
	var next Migration
	change := Change{After: &next}
	if t.migration != nil {
		next, change.Before = *t.migration, t.migration
	}
	if c.Revision != next.Revision {
		return Result{}, nil
	}
	if len(c.Spec) > 0 {
		next.Spec = c.Spec
		next.Revision++
	}
	if len(c.Seen) > 0 {
		next.Seen = c.Seen
	}
	if len(c.Progress) > 0 {
		next.Progress = c.Progress
	}
	t.migration, t.changes = &next, append(t.changes, change)
	return Result{Created: true}, nil
}

func (c UpdateMigration) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_UpdateMigration{UpdateMigration: (*Migration)(&c).encode()}}
}

func (m *Migration) encode() *metav1.Migration {
	if m == nil {
		return nil
	}
	return &metav1.Migration{Revision: m.Revision, Spec: m.Spec, Seen: m.Seen, Progress: m.Progress}
}

func decodeMigration(m *metav1.Migration) *Migration {
	if m == nil {
		return nil
	}
	return &Migration{Revision: m.GetRevision(), Spec: m.GetSpec(), Seen: m.GetSeen(), Progress: m.GetProgress()}
}
