package meta

import (
	"bytes"
	"reflect"
	"testing"
)

func TestUpdateMigration(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.ok(UpdateMigration{Spec: []byte("a"), Seen: []byte("b")}, UpdateMigration{Revision: 1, Progress: []byte("c")})
	if m.ok(UpdateMigration{Spec: []byte("late")}).Created {
		t.Error("an update of an earlier revision was applied")
	}
	restored, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := restored.Migration(), (Migration{1, []byte("a"), []byte("b"), []byte("c")}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, err := readSnapshot(bytes.NewReader(m.snapshot()), FeatureMigrations-1); err == nil {
		t.Error("an older release reads the snapshot")
	}
}
