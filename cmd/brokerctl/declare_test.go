package main

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
)

// TestDeclare shows that queues and exchanges are durable unless asked otherwise, and what counts
// as the same.
func TestDeclare(t *testing.T) {
	n := startNode(t)
	n.must(t, "vhosts", "create", "declare")
	defer n.must(t, "vhosts", "delete", "declare", "--yes")
	for _, noun := range []string{"queues", "exchanges"} {
		for _, c := range []struct {
			flags   string
			code    int
			durable string
		}{
			{"orders", 0, "true"},
			{"orders", 0, "true"},
			{"orders --durable", 0, "true"},
			{"orders --durable=false", client.ExitData, "true"},
			{"passing --durable=false", 0, "false"},
			{"passing", 0, "false"},
			{"passing --durable=false", 0, "false"},
			{"passing --durable", client.ExitData, "false"},
			{"passing --argument x=y --auto-delete", client.ExitData, "false"},
		} {
			args := append([]string{noun, "declare", "--vhost", "declare"}, strings.Fields(c.flags)...)
			r := runWith("", n.here(args)...)
			for tries := 0; r.unsettled() && tries < 20; tries++ {
				r = runWith("", n.here(args)...)
			}
			name, _, _ := strings.Cut(c.flags, " ")
			durable := n.must(t, noun, "list", "--vhost", "declare", "--regex", "^"+name+"$", "--columns", "durable", "--no-headers", "--output", "csv")
			if r.code != c.code || strings.TrimSpace(durable) != c.durable {
				t.Errorf("%s declare %s: exit code %d, %s%s, durable %s; want %d and %s", noun, c.flags, r.code, r.out, r.errs, durable, c.code, c.durable)
			}
		}
	}
}
