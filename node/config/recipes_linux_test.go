package config

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmanual"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// recipeLine matches a command of the manual that writes a node's settings, with its here-document.
var recipeLine = regexp.MustCompile(`(?m)^    (?:sed -i .* |.*>)/etc/brokerd/brokerd\.yaml(?: <<END\n(?s:.*?)^    END)?$`)

// afterRecipes types commands on a machine of its own, and returns the settings that they leave.
// A command that derives a new node's file finds a copy of the present one.
func afterRecipes(t *testing.T, commands ...string) *Config {
	t.Helper()
	script := "hostname() { echo node1; }\nbalancer=192.0.2.1\ntouch settings\n"
	for _, command := range commands {
		script += "cp settings brokerd.yaml\n" + strings.ReplaceAll(command, "/etc/brokerd/brokerd.yaml", "settings") + "\n"
	}
	shell := exec.Command("sh", "-ec", script)
	shell.Dir = t.TempDir()
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s in\n%s", err, out, script)
	}
	file, err := os.ReadFile(filepath.Join(shell.Dir, "settings"))
	testmust.Succeed(t, err)
	c, err := load(t, string(file), nil)
	if err != nil {
		t.Fatalf("%v after\n%s", err, script)
	}
	return c
}

// TestRecipesInAnyOrder follows the manual's edits of the file of three-nodes.md. Readers skip
// pages, repeat them, and take them in their own order.
func TestRecipesInAnyOrder(t *testing.T) {
	var first string
	var edits, newNodes []string
	pages := testmanual.Pages(t, os.DirFS("../.."))
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		for _, found := range recipeLine.FindAllString(pages[name], -1) {
			switch command := strings.ReplaceAll(found[4:], "\n    ", "\n"); {
			case name == "docs/three-nodes.md":
				first = command
			case strings.Contains(command, " brokerd.yaml >"):
				newNodes = append(newNodes, command)
			default:
				edits = append(edits, command)
			}
		}
	}
	if first == "" || len(edits) < 3 || len(newNodes) < 3 {
		t.Fatalf("found only the file %q, the edits %q and the new nodes %q", first, edits, newNodes)
	}
	for _, command := range slices.Concat(edits, newNodes) {
		if len(Diff(afterRecipes(t, first), afterRecipes(t, first, command))) == 0 {
			t.Errorf("no effect: %s", command)
		}
	}

	all := slices.Concat([]string{first}, edits)
	want := afterRecipes(t, all...)
	for i := range edits {
		rotated := slices.Concat(edits[i:], edits[:i])
		reversed := slices.Clone(rotated)
		slices.Reverse(reversed)
		for _, order := range [][]string{rotated, reversed, slices.Concat(rotated, reversed)} {
			if got := Diff(want, afterRecipes(t, slices.Concat([]string{first}, order)...)); len(got) != 0 {
				t.Errorf("%q leaves other settings: %+v", order, got)
			}
		}
	}
	for _, command := range newNodes {
		before := afterRecipes(t, slices.Concat([]string{first, command}, edits)...)
		after := afterRecipes(t, slices.Concat(all, []string{command})...)
		if got := Diff(before, after); len(got) != 0 {
			t.Errorf("it matters when you run %s: %+v", command, got)
		}
	}
}
