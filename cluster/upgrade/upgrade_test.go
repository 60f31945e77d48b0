package upgrade

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/release"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testdoc"
)

func TestManualListsChanges(t *testing.T) {
	text := "| change | release | new behaviour | also adopted by |\n| --- | --- | --- | --- |\n"
	var rows []*Row
	for _, row := range All() {
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b *Row) int { return cmp.Compare(b.Release, a.Release) }) // newest first
	for _, row := range rows {
		also := ""
		if row.Setting != "" {
			also = "`" + row.Setting + "`"
		} else if row.Format != 0 {
			also = "whatever rules out a downgrade"
		}
		summary := row.Summary
		if row.NoObjects != "" {
			summary += " *" + row.NoObjects + "*"
		}
		text += fmt.Sprintf("| `%s` | %s | %s | %s |\n", row.Name, row.Release, summary, also)
	}
	testdoc.Part(t, "../../docs/reference/upgrade-changes.md", "changes", text)
}

func TestNewestReleaseIsThisOne(t *testing.T) {
	if got, want := meta.NewestRelease.String(), strings.TrimSuffix(release.Version, "-dev"); got != want {
		t.Errorf("the newest behaviour is %q, and this release %q", got, want)
	}
}
