package main

import (
	"slices"
	"strings"
	"testing"
)

// TestCompletion asks as the scripts for shells do, with descriptions and without.
func TestCompletion(t *testing.T) {
	n := startNode(t)
	for _, request := range []string{"__complete", "__completeNoDesc"} {
		for line, want := range map[string]string{
			"queues list --output ": "json",
			"list_queues --output ": "yaml",
			"queues list --vhost ":  "/",
			"queues li":             "list",
		} {
			words := strings.Split(line, " ")
			args := slices.Concat([]string{request}, words[:1], []string{"--data-dir", n.dir}, words[1:])
			r := runWith("", args...)
			if !slices.Contains(strings.Fields(r.out), want) {
				t.Errorf("%s %q offers\n%s%s\nwant %s among that", request, line, r.out, r.errs, want)
			}
		}
	}
}
