package migrate

import (
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// wantNoted checks whether one of the notes has all parts.
func wantNoted(t *testing.T, notes []string, want bool, parts ...string) {
	t.Helper()
	got := slices.ContainsFunc(notes, func(note string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(note, part) })
	})
	if got != want {
		t.Errorf("a note has %q: %t, want %t; the notes are %q", parts, got, want, notes)
	}
}

func TestPlansNameAccessThatRabbitMQHasRevoked(t *testing.T) {
	t.Parallel()
	const app = `"name":"app","password_hash":"","tags":""`
	s := newService(t)
	importFrom(t, s, rabbit3(t, map[string][]string{
		"users":       {app, `"name":"leaver","password_hash":"","tags":"administrator"`},
		"permissions": {`"user":"app","configure":".*","write":".*","read":".*"`}}))
	later := rabbit3(t, map[string][]string{"users": {app}})
	notes := importFrom(t, s, later).Notes
	wantNoted(t, notes, true, "can log in here", "'leaver' (administrator)")
	wantNoted(t, notes, false, "can log in here", "'app'")
	wantNoted(t, notes, true, "keep permissions", "'app' in vhost '/'")

	back, err := s.Back(t.Context(), &adminv1.MigrateBackRequest{DryRun: true,
		Migration: &adminv1.MigrationOptions{From: strings.Replace(later.base, "//", "//u:p@", 1)}})
	testmust.Succeed(t, err)
	wantNoted(t, back.GetNotes(), true, "are created there", "'leaver' (administrator)")
	wantNoted(t, back.GetNotes(), false, "are created there", "'app'")
}

func TestPlanNamesPolicyKeysWithoutEffect(t *testing.T) {
	t.Parallel()
	const keys = `"queue-mode":"lazy","queue-version":2,"max-in-memory-length":5,"max-in-memory-bytes":5,` +
		`"stream-filter-size-bytes":32,"shards-per-node":2,"ha-mode":"all","message-ttl":5,"queue-master-locator":"client-local"`
	notes := importFrom(t, newService(t), rabbit3(t, map[string][]string{
		"policies": {`"name":"tuning","pattern":"^q","definition":{` + keys + `}`}})).Notes
	for key := range strings.FieldsSeq("queue-mode queue-version max-in-memory-length max-in-memory-bytes stream-filter-size-bytes shards-per-node ha-") {
		wantNoted(t, notes, true, key, "'tuning'")
	}
	wantNoted(t, notes, false, "message-ttl")
	wantNoted(t, notes, false, "queue-master-locator")
}
