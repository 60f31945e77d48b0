//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRabbitVariables gives the same variables to both modes. deploy/rabbitmq_check.py runs nodes.
func TestRabbitVariables(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "rabbitmq.conf")
	if err := os.WriteFile(file, []byte("heartbeat = 7\nchannel_max = 8\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := []string{"HOME=" + dir, "RABBITMQ_DEFAULT_USER=app", "RABBITMQ_DEFAULT_PASS=hush", "RABBITMQ_CONFIG_FILE=" + file, "BROKERD_AMQP_CHANNEL_MAX=9"}
	for _, name := range []string{"CONFIG_FILES", "ADVANCED_CONFIG_FILE", "CONF_ENV_FILE", "ENABLED_PLUGINS_FILE", "MNESIA_BASE"} {
		env = append(env, "RABBITMQ_"+name+"="+filepath.Join(dir, "none"))
	}
	for _, test := range []struct{ args, want []string }{
		{[]string{"brokerd", "config", "print"}, []string{"default_user: guest", "heartbeat: 1m"}},
		{[]string{"brokerd", "config", "check"}, []string{"RABBITMQ_DEFAULT_USER", "ignored"}},
		{[]string{"brokerd", "config", "convert", file}, []string{"  heartbeat: 7s\n", "  channel_max: 8\n"}},
		{[]string{rabbitServer, "config", "print"}, []string{"default_user: app", "heartbeat: 7s # file " + file + ":1", "channel_max: 9"}},
	} {
		cmd := command()
		cmd.Args, cmd.Env = test.args, append(cmd.Env, env...)
		stdout, stderr, code := finish(t, cmd)
		for _, want := range test.want {
			if out := stdout + stderr; code != 0 || !strings.Contains(out, want) || strings.Contains(out, "hush") {
				t.Errorf("%q: exit code %d, want 0 and %q without the password in\n%s", test.args, code, want, out)
			}
		}
	}
}
