//go:build e2e

package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestAnsible runs Ansible's modules for RabbitMQ, which call RabbitMQ's tools: brokerctl under
// their names. What is as it shall be is left alone the second time.
func TestAnsible(t *testing.T) {
	t.Parallel()
	if out, err := run(t, patience, nil, "ansible-galaxy", "collection", "list", "community.rabbitmq"); err != nil || !strings.Contains(out, "community.rabbitmq") {
		missing(t, "there is no community.rabbitmq (Debian: ansible): %v\n%s", err, out)
	}
	program, err := brokerctl()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, program)
	}
	tools := t.TempDir()
	for _, name := range []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins", "rabbitmq-upgrade"} {
		if err := os.Symlink(program, filepath.Join(tools, name)); err != nil {
			t.Fatal(err)
		}
	}
	b := startBroker(t)
	_, port, err := net.SplitHostPort(b.addr)
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"PATH=" + tools + ":" + os.Getenv("PATH"), "BROKERCTL_DATA_DIR=" + b.dir, "BROKERCTL_CONFIG=" + filepath.Join(tools, "none"),
		"HOME=" + t.TempDir(), "ANSIBLE_NOCOLOR=1", "ANSIBLE_LOCALHOST_WARNING=false"}
	play := func(args ...string) string {
		t.Helper()
		out, err := run(t, 5*time.Minute, env, "ansible-playbook", append([]string{"-i", "localhost,", "-e", "amqp_port=" + port, client(t, "ansible.yml")}, args...)...)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return out
	}
	if out := play(); !regexp.MustCompile(`changed=1\d .*failed=0`).MatchString(out) {
		t.Errorf("not everything was made:\n%s", out)
	}
	if out := play("--skip-tags", "once"); !regexp.MustCompile(`changed=0 .*failed=0`).MatchString(out) {
		t.Errorf("the second run changes what is right:\n%s", out)
	}
	for _, c := range []struct{ args, want string }{
		{"permissions list app --no-headers --output csv", "app,/,.*,.*,.*\napp,/shop,^app\\.,.*,.*\n"},
		{"limits list --no-headers --output csv", "vhost,/shop,max-connections,64\nvhost,/shop,max-queues,-1\nuser,app,max-channels,256\nuser,app,max-connections,64\n"},
		{"policies list --vhost /shop --columns name,pattern,apply_to,priority --no-headers --output csv", "short,^orders\\.,queues,5\n"},
		{"queues list --columns name,messages --no-headers --output csv", "greetings,1\n"},
	} {
		cmd := exec.Command(program, append([]string{"--data-dir", b.dir}, strings.Fields(c.args)...)...)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != c.want {
			t.Errorf("%s: %v, %q, want %q", c.args, err, out, c.want)
		}
	}
	b.stop()
}
