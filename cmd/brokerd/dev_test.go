//go:build e2e

package main

import (
	"bufio"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testdir"
)

// TestDev starts a development cluster twice with the same data, the second time on other ports, so
// that all addresses change. A start prints only usage hints, even at log level warn.
func TestDev(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	for what, settings := range map[string][]string{"a start": nil, "a start with warnings only": {"BROKERD_LOG_LEVEL=warn"}} {
		cmd, out := startDev(t, dir, settings...)
		for _, line := range strings.Split(out, "\n") {
			if level := levelOf(line); strings.Contains(line, "level=") && (level > slog.LevelInfo || settings != nil) {
				t.Errorf("%s: a newcomer is frightened by %s", what, line)
			}
		}
		for _, want := range []string{"Management page: http://127.0.0.1:", "amqp://guest:guest@127.0.0.1:", "'" + dir + "/node1' cluster status", "kill -9", "MQTT over WebSockets", "ws://127.0.0.1:"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: no %q in\n%s", what, want, out)
			}
		}
		if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: end after SIGINT: %v", what, err)
		}
	}
	if _, stderr, code := finish(t, command("dev", "--nodes", "1", "--dir", dir)); code != 64 || !strings.Contains(stderr, "use --nodes 2") {
		t.Errorf("one node of two: code %d, %s", code, stderr)
	}
}

// startDev runs a cluster of two nodes, and returns what it has printed once it is up.
func startDev(t *testing.T, dir string, settings ...string) (*exec.Cmd, string) {
	t.Helper()
	for range 20 { // until one finds its ports free
		cmd := command("dev", "--nodes", "2", "--dir", dir, "--port-offset", fmt.Sprint(1000+rand.IntN(14000)))
		cmd.Env = append(cmd.Environ(), settings...)
		pipe, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		// Its nodes end with it.
		timer := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() })
		t.Cleanup(func() { timer.Stop() })
		var out strings.Builder
		for lines := bufio.NewScanner(pipe); lines.Scan(); {
			out.WriteString(lines.Text() + "\n")
			if strings.Contains(lines.Text(), "Ctrl-C") {
				go func() {
					for lines.Scan() { // what it prints until its end
					}
				}()
				return cmd, out.String()
			}
		}
		_ = cmd.Wait()
		t.Logf("dev ended:\n%s", out.String())
	}
	t.Fatal("no development cluster came up")
	return nil, ""
}
