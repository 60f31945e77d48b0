//go:build e2e

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// temporaryDir returns a setting of TMPDIR. The directory must be empty when the test ends.
func temporaryDir(t *testing.T) string {
	dir := testdir.New(t)
	t.Cleanup(func() {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("files are left: %v, %v", left, err)
		}
	})
	return "TMPDIR=" + dir
}

func TestDevTemporary(t *testing.T) {
	t.Parallel()
	for nodes, flags := range map[int]string{1: "", 2: "--nodes 2"} {
		cmd := command(strings.Fields("dev --temporary " + flags)...)
		cmd.Env = append(cmd.Env, temporaryDir(t), "BROKERD_LOG_LEVEL=info", "BROKERD_DEFAULT_PASS=p@ss")
		pipe, err := cmd.StdoutPipe()
		testmust.Succeed(t, err)
		log, err := cmd.StderrPipe()
		testmust.Succeed(t, err)
		testmust.Succeed(t, cmd.Start())
		testmust.Succeed(t, log.Close()) // a reader that has gone must not prevent the clean-up
		kill := func() { _ = cmd.Process.Kill() }
		t.Cleanup(kill)
		defer time.AfterFunc(2*time.Minute, kill).Stop()
		out := bufio.NewReader(pipe)
		line, _ := out.ReadBytes('\n')
		var ready struct {
			URL   string
			Nodes []struct {
				PID        int
				MQTT, HTTP string
			}
		}
		if err := json.Unmarshal(line, &ready); err != nil || len(ready.Nodes) != nodes {
			t.Fatalf("want %d nodes in %q: %v", nodes, line, err)
		}
		conn, err := amqp.Dial(ready.URL)
		testmust.Succeed(t, err)
		testmust.Succeed(t, conn.Close())
		last := ready.Nodes[nodes-1]
		for _, address := range []string{last.MQTT, last.HTTP} {
			conn, err := net.Dial("tcp", address)
			testmust.Succeed(t, err)
			testmust.Succeed(t, conn.Close())
		}
		testmust.Succeed(t, cmd.Process.Signal(syscall.SIGTERM))
		if rest, _ := io.ReadAll(out); len(rest) > 0 {
			t.Errorf("more than one line on standard output: %s", rest)
		}
		testmust.Succeed(t, cmd.Wait())
		if p, err := os.FindProcess(last.PID); err == nil && p.Signal(syscall.Signal(0)) == nil {
			t.Errorf("process %d is left", last.PID)
		}
	}
}

func TestDevTemporaryEndsWithItsParent(t *testing.T) {
	t.Parallel()
	out, in, err := os.Pipe()
	testmust.Succeed(t, err)
	defer out.Close()
	runner := exec.CommandContext(t.Context(), "sh", "-c", `"$0" dev --temporary & echo $!; wait`, binary)
	runner.Env, runner.Stdout = append(command().Env, temporaryDir(t)), in
	testmust.Succeed(t, errors.Join(runner.Start(), in.Close(), out.SetReadDeadline(time.Now().Add(time.Minute))))
	var pid int
	lines := json.NewDecoder(out)
	testmust.Succeed(t, lines.Decode(&pid))
	ready := lines.Decode(new(any))
	testmust.Succeed(t, runner.Process.Kill())
	_ = runner.Wait() // it reports the kill
	if _, err := io.ReadAll(out); err != nil || ready != nil {
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Kill()
		}
		t.Errorf("the start: %v; the end of the output: %v", ready, err)
	}
}

func TestDevTemporaryFails(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{"--dir x": "cannot be combined", "--port-offset 1": "cannot be combined", "": "missing.json"} {
		cmd := command(strings.Fields("dev --temporary " + flags)...)
		cmd.Env = append(cmd.Env, temporaryDir(t), "BROKERD_DEFINITIONS_LOAD=missing.json")
		if stdout, stderr, code := finish(t, cmd); code == 0 || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("%q: code %d, output %q, errors %q; want %q", flags, code, stdout, stderr, want)
		}
	}
}
