package meta

import "testing"

func TestVersionOfPatterns(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]uint32{`^a`: 1, `^(?!a)`: 4, `^a++`: 11} {
		if got := versionOf(PutPolicy{Policy: Policy{Pattern: pattern}}); got != want || got > CommandVersion {
			t.Errorf("%s needs version %d of %d, want %d", pattern, got, CommandVersion, want)
		}
	}
}
