package build

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// An upgrader reads the opening of each release after theirs. The width keeps ten lines short.
const (
	openingLines = 10
	openingWidth = 120
)

// releaseHeadings are those that a release may have, in their order.
var releaseHeadings = []string{"Before you upgrade", "Fixes for lost messages and rights", "Added", "Changed", "Fixed"}

var linkTarget = regexp.MustCompile(`\]\([^)]*\)`)

// changelogFaults returns what is wrong with the openings and headings of the releases.
func changelogFaults(changelog string) (faults []string) {
	for _, section := range strings.Split(changelog, "\n## ")[1:] {
		parts := strings.Split(section, "\n### ")
		name, opening, _ := strings.Cut(parts[0], "\n")
		lines := 0
		for line := range strings.SplitSeq(linkTarget.ReplaceAllString(opening, ""), "\n") {
			lines += (utf8.RuneCountInString(line) + openingWidth - 1) / openingWidth
		}
		if lines == 0 || lines > openingLines {
			faults = append(faults, fmt.Sprintf("%s opens with %d lines, want 1 to %d", name, lines, openingLines))
		}
		left := releaseHeadings
		for _, part := range parts[1:] {
			title, _, _ := strings.Cut(part, "\n")
			i := slices.Index(left, title)
			if i < 0 {
				faults = append(faults, fmt.Sprintf("%s has the heading %q, want one of %q", name, title, left))
			}
			left = left[i+1:]
		}
	}
	return faults
}

func TestReleasesOpenBriefly(t *testing.T) {
	t.Parallel()
	for _, fault := range changelogFaults(fileText(t, "CHANGELOG.md")) {
		t.Error(fault)
	}
	ten := strings.Repeat("- A step.\n", openingLines)
	for release, want := range map[string]int{
		ten + "\n### Added\n\n- More.\n\n### Fixed\n": 0,
		ten + "- Another.\n":                          1,
		strings.Repeat("word ", 250):                  1,
		"### Added\n":                                 1,
		ten + "### Chores\n":                          1,
		ten + "### Fixed\n### Added\n":                1,
	} {
		if got := changelogFaults("# Changelog\n\n## 1.0.0\n\n" + release); len(got) != want {
			t.Errorf("got %q, want %d faults in:\n%s", got, want, release)
		}
	}
}
