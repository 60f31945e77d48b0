package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestLogin shows how one gets in over TCP, and what those hear who do not.
func TestLogin(t *testing.T) {
	n := startNode(t)
	n.must(t, "users", "create", "watcher", "--password", "w", "--tags", "monitoring")
	defer n.must(t, "users", "delete", "watcher", "--yes")
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("guest\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file+"16", []byte("\xff\xfeg\x00u\x00e\x00s\x00t\x00\r\x00\n\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	dead := "127.0.0.1:1," // failed over
	for _, c := range []struct {
		name, password, args string
		code                 int
		want                 string
	}{
		{"file", "", "--user guest --password-file FILE users whoami", 0, "administrator"},
		{"file of PowerShell", "", "--user guest --password-file FILE16 users whoami", 0, "administrator"},
		{"environment", "guest", "--user guest users whoami", 0, "administrator"},
		{"wrong password", "x", "--user guest users whoami", client.ExitPermission, "set --user and the password"},
		{"nobody", "", "users whoami", client.ExitPermission, "set --user and the password"},
		{"monitoring may look", "w", "--user watcher queues list --all-vhosts -o csv", 0, "name,vhost"},
		{"monitoring may not change", "w", "--user watcher vhosts create x", client.ExitPermission, "administrator"},
		{"nothing there", "guest", "--user guest queues show no-such", client.ExitNotThere, "no queue 'no-such' in vhost '/'"},
		{"bad value", "guest", "--user guest queues list --regex (", client.ExitData, "name_regex"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.password != "" {
				t.Setenv("BROKERCTL_PASSWORD", c.password)
			}
			args := append([]string{"--address", dead + n.node.AdminAddr()}, strings.Fields(strings.ReplaceAll(c.args, "FILE", file))...)
			r := runWith("", args...)
			if r.code != c.code || !strings.Contains(r.out+r.errs, c.want) || strings.Count(r.errs, "\n") > 1 {
				t.Errorf("exit code %d, %q, %q, want %d with %q", r.code, r.out, r.errs, c.code, c.want)
			}
		})
	}
}

// TestManyQueues shows that a list of more than a page comes complete, once each and in order.
func TestManyQueues(t *testing.T) {
	n := startNode(t)
	n.must(t, "vhosts", "create", "many")
	defer n.must(t, "vhosts", "delete", "many", "--yes")
	defer func(size uint32) { ctl.PageSize = size }(ctl.PageSize)
	ctl.PageSize = 500
	const count = 1001
	var b, want strings.Builder
	b.WriteString(`{"queues":[`)
	for i := range count {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, `{"name":"q%05d","durable":true,"auto_delete":false,"arguments":{}}`, i)
		fmt.Fprintf(&want, "q%05d\n", i)
	}
	b.WriteString(`]}`)
	file := filepath.Join(t.TempDir(), "many.json")
	if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	n.must(t, "definitions", "import", file, "--vhost", "many")
	if got := n.must(t, "queues", "list", "--vhost", "many", "--columns", "name", "--no-headers"); got != want.String() {
		t.Errorf("%d lines, want %d in order", strings.Count(got, "\n"), count)
	}
	if r := runWith("", n.here([]string{"definitions", "diff", file, "--vhost", "many"})...); r.code != 0 {
		t.Errorf("diff: exit code %d, %s%s", r.code, r.out, r.errs)
	}
}

func TestResetLoginCounts(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	const reset, list = "reset_node_auth_attempt_metrics", "list_node_auth_attempt_stats"
	const none, once = "amqp091\t0\t0\t0", "amqp091\t1\t0\t1"
	one := startOwn(t, "one")
	two := startOwn(t, "two", one.clusterAddress())
	one.dial()
	two.dial()
	one.await(list+" -n rabbit@two", once)

	one.script(reset + " -n rabbit@two")
	two.expect(list, 0, none)
	one.expect(list, 0, once)
	one.script(reset)
	one.expect(list, 0, none)
	two.dial()
	two.expect(list, 0, once)

	one.expect(reset+" -n three", client.ExitNoNode, "no node")
	two.script("stop_app")
	one.expect(reset+" -n two", client.ExitUnavailable, "cannot be reached")
}
