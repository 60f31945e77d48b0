package meta

import (
	"bytes"
	"testing"
)

func TestFirstBehaviour(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		versions []uint32 // of the registered nodes
		ran      bool
		want     Release
	}{
		"new":                          {nil, false, NewestRelease},
		"new, and a node joined early": {[]uint32{CommandVersion}, false, NewestRelease},
		"founded by 0.4.0":             {[]uint32{16}, false, Release04},
		"founded by 0.5.0":             {[]uint32{17}, false, Release05},
		"0.5.0, unfinished from 0.3.0": {[]uint32{17}, true, Release03},
		"0.1.0":                        {[]uint32{3}, true, Release03},
		"0.3.0":                        {[]uint32{13, 13}, true, Release03},
		"halfway from 0.3.0 to 0.4.0":  {[]uint32{13, 16}, true, Release03},
		"0.4.0":                        {[]uint32{16, 16}, true, Release04},
		"restarted after 0.3.0":        {[]uint32{CommandVersion}, true, Release03},
	} {
		m := newMachine(t)
		m.ok(RemoveNode{Node: "n1"})
		for i, v := range c.versions {
			id := string(rune('a' + i))
			if m.ok(PutNode{Node{Name: id, CommandVersion: v}}); c.ran {
				m.ok(StartNode{Node: id})
			}
		}
		if first := m.state().FirstBehaviour(); first != nil {
			m.ok(first)
		}
		var saved bytes.Buffer
		if err := writeSnapshot(&saved, m.state()); err != nil {
			t.Fatal(err)
		}
		s, err := readSnapshot(&saved, uint32(c.want))
		if err != nil {
			t.Fatalf("%s: release %s cannot read the metadata: %v", name, c.want, err)
		}
		if s.Behaviour() != c.want || s.ClosedBy() != m.state().ClosedBy() || s.FirstBehaviour() != nil {
			t.Errorf("%s: behaviour %s, want %s; closed by %q; the next node commits %v", name, s.Behaviour(), c.want, s.ClosedBy(), s.FirstBehaviour())
		}
	}
}

func TestSnapshotKeepsAnOlderBehaviour(t *testing.T) {
	t.Parallel()
	testEnabling(t, FeatureLevels-1, SetBehaviour{Release: Release04}, func(s *State) bool { return s.Behaviour() == Release04 })
}

func TestBehaviourNeedsOnlyItsOwnRelease(t *testing.T) {
	t.Parallel()
	for r, want := range map[Release]uint32{Release03: 17, Release04: 17, Release05: 17, Release06: 18, Release07: 19, Release08: 20} {
		for _, c := range []Command{SetBehaviour{Release: r}, WhilePaired{Command: SetBehaviour{Release: r}}} {
			if got := versionOf(c); got != want {
				t.Errorf("%+v has version %d, want %d", c, got, want)
			}
		}
	}
}
