package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// ownNode is a node of one test.
type ownNode struct {
	*testNode
	t *testing.T
}

func startOwn(t *testing.T, name string, join ...string) ownNode {
	t.Helper()
	first := newNode(t, name, join...)
	t.Cleanup(func() {
		if err := first.host.Failure(); err != nil && !errors.Is(err, membership.ErrRemoved) {
			t.Errorf("%s: %v", name, err)
		}
	})
	return ownNode{first, t}
}

// rabbitmqctl runs a command line under that name.
func (n ownNode) rabbitmqctl(line string) (code int, printed string) {
	var out bytes.Buffer
	ctx, cancel := context.WithTimeout(n.t.Context(), 2*testwait.Patience)
	defer cancel()
	code = run(ctx, append([]string{"rabbitmqctl"}, n.here(strings.Fields(line))...), strings.NewReader(""), &out, &out)
	return code, out.String()
}

// expect checks the exit code of a command line, and that its output matches a pattern.
func (n ownNode) expect(line string, code int, pattern string) string {
	n.t.Helper()
	got, out := n.rabbitmqctl(line)
	if got != code || !regexp.MustCompile(pattern).MatchString(out) {
		n.t.Fatalf("%s on %s: exit code %d\n%s\nwant %d and %s", line, n.name, got, out, code, pattern)
	}
	return out
}

func (n ownNode) script(lines ...string) {
	n.t.Helper()
	for _, line := range lines {
		n.expect(line, 0, "")
	}
}

// await repeats a command line until its output matches.
func (n ownNode) await(line, pattern string) {
	n.t.Helper()
	testwait.Until(n.t, line+" prints "+pattern, func() bool {
		_, out := n.rabbitmqctl(line)
		return regexp.MustCompile(pattern).MatchString(out)
	})
}

func (n ownNode) dial() *amqp.Connection {
	n.t.Helper()
	conn, err := amqp.Dial("amqp://guest:guest@" + n.amqp)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestStopAndReset(t *testing.T) {
	t.Parallel()
	n := startOwn(t, "solo")
	n.script("start_app", "queues declare q --durable", "queues publish q hat --persistent")
	n.expect("reset", client.ExitData, "stop it first")
	password := filepath.Join(n.dir, "password")
	if err := os.WriteFile(password, []byte("guest"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := try("stop_app", "--address", n.node.AdminAddr(), "--user", "guest", "--password-file", password); !strings.Contains(r.errs, "only over its socket") {
		t.Fatalf("stop_app over TCP: %+v", r)
	}
	closed := n.dial().NotifyClose(make(chan *amqp.Error, 1))

	n.script("stop_app", "-n rabbit@solo stop_app", "-n rabbit@solo ping")
	if e := <-closed; e == nil || e.Code != amqp.ConnectionForced {
		t.Errorf("the client got %v, want 320", e)
	}
	if _, err := datadir.Open(n.dir); !errors.Is(err, datadir.ErrInUse) {
		t.Errorf("opening the directory of a stopped node: %v", err)
	}
	n.expect("check_running", client.ExitUnavailable, "the node is stopped")
	n.expect("is_running --formatter json", 0, "false")
	n.expect("join_cluster 127.0.0.1:1", client.ExitData, "queue 'q' in vhost '/' has messages")
	n.script("start_app", "check_running")
	n.expect("queues peek q", 0, "hat")

	n.script("nodes stop --yes", "nodes reset --yes", "nodes start", "authenticate_user guest guest")
	n.expect("queues peek q", client.ExitNotThere, "")
	if _, err := os.Stat(password); err != nil {
		t.Errorf("the reset has deleted the operator's file: %v", err)
	}
	n.script("shutdown", "stop --idempotent")
	n.expect("ping", client.ExitUnavailable, "there is no node")
}

func TestClusterScript(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	a, b := startOwn(t, "a"), startOwn(t, "b")
	join := "join_cluster --ram rabbit@" + a.clusterAddress()
	b.script("queues declare empty --durable", "stop_app", join, "start_app")
	b.expect("queues peek empty", client.ExitNotThere, "")
	b.expect("join_cluster rabbit@a", 0, "already a member")
	a.expect("-n rabbit@b stop_app", ctl.ExitUsage, "on the machine of rabbit@b")
	a.expect("-n hare@localhost stop_app", ctl.ExitUsage, "on the machine of hare@localhost")
	b.must(t, "queues", "declare", "q", "--durable")
	b.script("queues publish q hat --persistent", "stop_app", "reset", "start_app")
	b.expect("nodes list --columns name --no-headers", 0, "^b\n$")
	a.expect("nodes list --columns name --no-headers", 0, "^a\n$")
	b.script("stop_app", "reset", join, "start_app")
	b.expect("queues peek q", 0, "hat")
}

// TestRestoredClusterLosesNode shows that a restore spreads leaders, and that the tools name a lost
// node.
func TestRestoredClusterLosesNode(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	a := startOwn(t, "a")
	a.script("add_vhost shop")
	for i := range 3 {
		a.script(fmt.Sprintf("queues declare -p shop q%d --durable", i))
	}
	dir := t.TempDir()
	a.must(t, "backup", "create", dir)
	a.script("delete_vhost shop")
	startOwn(t, "b", a.clusterAddress())
	c := startOwn(t, "c", a.clusterAddress())
	a.script("await_online_nodes 3")
	a.must(t, "backup", "restore", dir)
	a.expect("nodes list --columns queues --no-headers -o csv", 0, "^1\n1\n1\n$")
	lost := strings.TrimSpace(c.expect("list_queues -s -p shop --local name", 0, `^q\d\n$`))

	c.script("stop_app")
	a.expect("queues peek -p shop "+lost, client.ExitUnavailable, "node 'c'")
	a.await("doctor", "node 'c' cannot be reached")
	if out := a.expect("doctor", client.ExitTemporary, "only copy of queue '"+lost); strings.Count(out, "node 'c'") != 1 {
		t.Errorf("the node is not reported exactly once:\n%s", out)
	}
	a.must(t, "forget_cluster_node", "rabbit@c", "--force")
	c.script("force_reset", "start_app")
	c.expect("nodes list --columns name --no-headers", 0, "^a\nb\nc\n$") // by its cluster.join
}

func TestWatermarkBlocksPublishers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := startOwn(t, "solo")
	conn := n.dial()
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"0", "0.000000001", "absolute 1"} {
		n.script("set_vm_memory_high_watermark " + value)
		testwait.Until(t, "the publisher is blocked at "+value, func() bool {
			return len(blocked) > 0 && (<-blocked).Active || ch.Publish("amq.direct", "nowhere", false, false, amqp.Publishing{}) != nil
		})
		n.expect("check_local_alarms", client.ExitUnavailable, "low on memory")
		n.expect("node_health_check", client.ExitUnavailable, "low on memory")
		n.script("check_running", "check_virtual_hosts", "await_startup", "wait", "set_vm_memory_high_watermark 0.9")
		testwait.Until(t, "the publisher goes on", func() bool { return len(blocked) > 0 && !(<-blocked).Active })
	}
	n.await("doctor unroutable_messages", `(?s)WARNING.*vhost: +/\n.*'amq.direct' 0 of`)
	n.expect("list_node_auth_attempt_stats", 0, "amqp091\t1\t0\t1")
	n.await("message_size_stats", `up to 100 B\t\d+\t100\b`)
}

func TestCommandsOfRabbitMQ4(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := startOwn(t, "solo")
	n.script("-q ping", "ping -q", "--quiet -t 50 ping", "ping --timeout=50 --silent", "status --unit mb", "-q status", "-q check_running",
		"-q check_port_connectivity --address 127.0.0.1", "wait --pid 1 --timeout 60", "wait node.pid", "has_reached_target_cluster_size",
		"check_for_quorum_queues_without_an_elected_leader --across-all-vhosts .*")
	hash := n.expect("hash_password -q secret", 0, "")
	n.script("add_user app --pre-hashed-password "+hash, "authenticate_user app secret", "add_vhost v -d old --tags x",
		"set_permissions_globally app a b c", "update_vhost_metadata v -d new --default-queue-type quorum")
	n.expect("list_user_permissions -s app", 0, "^/\ta\tb\tc\nv\ta\tb\tc\n$")
	n.expect("list_vhosts -s name description tags default_queue_type", 0, `v\tnew\t\[x\]\tquorum`)

	n.script("queues declare q", `set_policy a . {"max-length":1}`, `set_policy b ^(?!amq) {"max-length":1} --priority 2 --apply-to classic_queues`,
		`set_policy c . {"max-length":1} --apply-to quorum_queues`, `set_policy d x {"max-length":1}`)
	n.expect("list_policies_that_match -s q", 0, `^/\tb\t.*\n/\ta\t.*\n$`)
	n.expect("list_policies_that_match -s q --object-type exchange", 0, `^/\ta\t.*\n$`)

	n.script("set_disk_free_limit 1MiB", "activate_free_disk_space_monitoring")
	n.expect("environment", 0, `store.min_free\t1MiB`)
	n.script("deactivate_free_disk_space_monitoring", "set_log_level error", "nodes adjust --set log.level=configured")
	n.expect("environment", 0, `store.min_free\t0\t`)
	n.expect("environment", 0, `log.level\tinfo`)

	n.script("delete_vhost v", "delete_vhost /", "check_if_metadata_store_is_initialized")
	n.expect("check_if_metadata_store_is_initialized_with_data", client.ExitUnavailable, "no virtual host")
}
