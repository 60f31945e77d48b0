package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/release"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testdoc"
)

func TestManualListsChanges(t *testing.T) {
	text := "| change | release | new behaviour | also adopted by |\n| --- | --- | --- | --- |\n"
	for _, row := range All() {
		also := ""
		if row.Setting != "" {
			also = "`" + row.Setting + "`"
		} else if row.Format != 0 {
			also = "closing the way back"
		}
		text += fmt.Sprintf("| `%s` | %s | %s | %s |\n", row.Name, row.Release, row.Summary, also)
	}
	testdoc.Part(t, "../../docs/upgrading.md", "changes", text)
}

func TestNewestReleaseIsThisOne(t *testing.T) {
	if got, want := meta.NewestRelease.String(), strings.TrimSuffix(release.Version, "-dev"); got != want {
		t.Errorf("the newest behaviour is %q, and this release %q", got, want)
	}
}

func TestDiscards(t *testing.T) {
	settings := func(kind, definition string) *policy.Settings {
		p := &meta.Policy{Name: "p", Pattern: "q", Definition: []byte("{" + definition + "}")}
		s, _ := policy.QueueSettings(nil, policy.Compile(func(yield func(*meta.Policy) bool) { yield(p) }, false).ForQueue("q", kind))
		return &s
	}
	const rejecting, letters = `"overflow": "reject-publish"`, `"dead-letter-exchange": "x"`
	for _, c := range []struct {
		kind, was, will string
		want            uint64
	}{
		{"quorum", ``, `"max-length": 10`, 190},
		{"quorum", ``, `"max-length": 500`, 0},
		{"quorum", ``, `"max-length": 10, ` + rejecting, 0},
		{"quorum", `"max-length": 10, ` + rejecting, `"max-length": 10`, 190},
		{"quorum", ``, `"max-length-bytes": 999`, 200},
		{"quorum", ``, `"max-length-bytes": 1000`, 0},
		{"quorum", `"message-ttl": 9`, `"message-ttl": 8`, 200},
		{"quorum", `"message-ttl": 9`, ``, 0},
		{"quorum", `"message-ttl": 9, ` + letters, `"message-ttl": 9`, 200},
		{"quorum", ``, `"expires": 9`, 200},
		{"quorum", `"dead-letter-strategy": "at-least-once", ` + rejecting + `, ` + letters, ``, 7},
		{"stream", `"max-age": "2D"`, `"max-age": "1D"`, 200},
		{"stream", `"max-age": "1D"`, `"max-age": "2D"`, 0},
	} {
		if got := discards(settings(c.kind, c.was), settings(c.kind, c.will), Backlog{Messages: 200, Bytes: 1000, DeadLetters: 7}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
