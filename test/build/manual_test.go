package build

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/brokerd/brokerd/internal/release"
	"github.com/brokerd/brokerd/test/kit/testmanual"
)

var (
	link    = regexp.MustCompile(`(?:\]\(|src=")([^)"#]*)(?:#([^)]*))?[)"]`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)`)
)

// releasedLinks are the pages and headings that released programs, alerts, units and example files
// name. They must stay, because those are still in use. Append to the list at each release.
var releasedLinks = []string{
	"README.md", "alter.md", "backup.md", "chores.md#change-the-ca", "compatibility.md",
	"configuration.md#settings-that-must-agree", "containers.md", "conversion.md", "from-rabbitmq.md",
	"leases.md", "message-groups.md", "quotas.md", "rabbitmq-4.3.md",
	"rabbitmq-mode.md#answers-to-tools", "rabbitmq-mode.md#what-clients-see", "retries.md",
	"runbook.md#a-client-misses-heartbeats", "runbook.md#a-majority-is-permanently-lost",
	"runbook.md#a-virtual-host-was-deleted", "runbook.md#errors-and-log-messages",
	"runbook.md#handshakes-fail", "standby.md", "undo.md",
}

// pointers are the pages that only lead from a released link to its subject. The index omits them.
var pointers = []string{"chores.md", "configuration.md", "conversion.md"}

// headings returns the headings of all pages, each as page#anchor.
func headings(pages map[string]string) map[string]bool {
	found := map[string]bool{}
	for name, page := range pages {
		for _, h := range heading.FindAllStringSubmatch(page, -1) {
			found[name+"#"+testmanual.Anchor(h[1])] = true
		}
	}
	return found
}

// brokenLinks returns the links to missing files or headings, and the pages that the index lacks.
func brokenLinks(t *testing.T, tree fs.FS) (broken []string) {
	const index = "docs/README.md"
	pages := testmanual.Pages(t, tree)
	anchors := headings(pages)
	for name, page := range pages {
		below, inManual := strings.CutPrefix(name, "docs/")
		if inManual && name != index && !slices.Contains(pointers, below) && !strings.Contains(pages[index], "("+below+")") {
			broken = append(broken, index+" does not list "+name)
		}
		for _, m := range link.FindAllStringSubmatch(testmanual.Code.ReplaceAllString(page, ""), -1) {
			target := name
			if strings.Contains(m[1], "://") {
				continue
			} else if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			if _, err := fs.Stat(tree, target); err != nil || (m[2] != "" && !anchors[target+"#"+m[2]]) {
				broken = append(broken, name+" has the broken link "+m[0])
			}
		}
	}
	return broken
}

func TestManualLinks(t *testing.T) {
	t.Parallel()
	for _, broken := range brokenLinks(t, os.DirFS("../..")) {
		t.Error(broken)
	}
	tree := fstest.MapFS{"docs/a.md": {Data: []byte("# 1. A, `b`\n[fine](#1-a-b) [file](b.md) [heading](a.md#b)")}}
	if got := brokenLinks(t, tree); len(got) != 3 {
		t.Errorf("got %q, want a file, a heading and an unlisted page", got)
	}
}

func TestReleasedLinksWork(t *testing.T) {
	t.Parallel()
	pages := testmanual.Pages(t, os.DirFS("../.."))
	anchors := headings(pages)
	for _, released := range releasedLinks {
		if target := "docs/" + released; pages[target] == "" && !anchors[target] {
			t.Errorf("a release links to docs/%s, which is gone", released)
		}
	}
}

func fileText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestManualBuildCommands checks the targets of make and the packages of go. The tests of brokerd
// and brokerctl check their own command lines.
func TestManualBuildCommands(t *testing.T) {
	t.Parallel()
	tree, makefile := os.DirFS("../.."), fileText(t, "Makefile")
	for name, page := range testmanual.Pages(t, tree) {
		for _, arg := range slices.Concat(testmanual.Commands(page, "make")...) {
			if !strings.Contains(arg, "=") && !strings.Contains(makefile, "\n"+arg+":") {
				t.Errorf("%s: make has no target %s", name, arg)
			}
		}
		for _, arg := range slices.Concat(testmanual.Commands(page, "go")...) {
			if _, err := fs.Stat(tree, path.Clean(strings.TrimSuffix(arg, "..."))); err != nil && strings.HasPrefix(arg, "./") {
				t.Errorf("%s: there is no package %s", name, arg)
			}
		}
	}
}

func TestVersionsAgree(t *testing.T) {
	t.Parallel()
	if !strings.Contains(fileText(t, "deploy/helm/brokerd/Chart.yaml"), `appVersion: "`+release.Version+`"`) {
		t.Errorf("the chart's appVersion is not %s", release.Version)
	}
	if first := strings.Split(fileText(t, "CHANGELOG.md"), "\n##")[1]; !strings.Contains(first, release.Version) {
		t.Errorf("the changelog begins with %q, want %s", first, release.Version)
	}
}

// Figures from different commits or machines cannot be compared.
func TestFiguresHaveOneOrigin(t *testing.T) {
	t.Parallel()
	text := fileText(t, "README.md") + fileText(t, "docs/performance.md")
	for _, origin := range []string{"`[0-9a-f]{8,}`", `\d+ cores \(.*\)`} {
		if found := slices.Compact(regexp.MustCompile(origin).FindAllString(text, -1)); len(found) != 1 {
			t.Errorf("the figures name %q, want one", found)
		}
	}
}
