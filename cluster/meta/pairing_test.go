package meta

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
)

func TestPairingFencesEarlierRevisions(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.ok(UpdatePairing{Role: Standby, Spec: []byte("a")}, UpdatePairing{Revision: 1, Progress: []byte("b")},
		WhilePaired{1, PutUser{User{Name: "copied"}}}, UpdatePairing{1, Primary, true, "founder", []byte("c"), nil})
	if m.ok(UpdatePairing{Revision: 1, Progress: []byte("late")}).Created {
		t.Error("an update of an earlier revision was applied")
	}
	s, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.Pairing(), (Pairing{2, Primary, true, "founder", []byte("c"), []byte("b")}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, err := (WhilePaired{1, DeleteUser{"copied"}}).apply(newTxn(s)); s.User("copied") == nil || !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("a late command of the follower: %v, with the user %v", err, s.User("copied"))
	}
	if _, err := readSnapshot(bytes.NewReader(m.snapshot()), FeaturePairs-1); err == nil {
		t.Error("an older release reads the snapshot")
	}
}
