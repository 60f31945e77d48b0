package meta

import (
	"bytes"
	"errors"
	"testing"
)

// An upgrade alone leaves the way back open. Enabling envelopes waits for the last old node, and
// closes it.
func TestEnableEnvelopes(t *testing.T) {
	t.Parallel()
	testEnabling(t, FeatureEnvelopes-1, EnableEnvelopes(), (*State).AllowsEnvelopes)
}

func TestEnableVHostIDs(t *testing.T) {
	t.Parallel()
	testEnabling(t, FeatureVHostIDs-1, markRelease04{}, func(s *State) bool { return s.MayStore(FeatureVHostIDs) })
	m, put := newMachine(t), PutVHost{VHost{Name: "v", ID: 7}}
	if q := m.ok(put, queue("q")).Queue; q.ID != 1 {
		t.Errorf("the first queue has id %d, and 1 on an older node", q.ID)
	}
	if m.ok(markRelease04{}, put); m.state().VHost("v").ID != 0 {
		t.Error("an existing vhost has changed its identity")
	}
}

func testEnabling(t *testing.T, old uint32, enable Command, allows func(*State) bool) {
	m := newMachine(t)
	m.ok(PutNode{Node{Name: "n1", CommandVersion: old}})
	if err := m.state().Require(versionOf(enable)); !errors.Is(err, ErrTooNew) {
		t.Errorf("with an old node: %v, want %v", err, ErrTooNew)
	}
	for _, step := range []struct {
		command   Command
		oldReader error
	}{
		{PutNode{Node{Name: "n1", CommandVersion: CommandVersion}}, nil},
		{enable, ErrIncompatible},
	} {
		m.ok(step.command)
		var saved bytes.Buffer
		if err := writeSnapshot(&saved, m.state()); err != nil {
			t.Fatal(err)
		}
		_, _, entryErr := decodeBatch(logEntry(t, 1, step.command).Data, old)
		_, snapshotErr := readSnapshot(bytes.NewReader(saved.Bytes()), old)
		if !errors.Is(entryErr, step.oldReader) || !errors.Is(snapshotErr, step.oldReader) {
			t.Errorf("%T: an old node gets %v and %v, want %v", step.command, entryErr, snapshotErr, step.oldReader)
		}
		restored, err := readSnapshot(&saved, CommandVersion)
		if want := step.oldReader != nil; err != nil || allows(restored) != want {
			t.Errorf("%T: the gate is not %t: %v", step.command, want, err)
		}
	}
}
