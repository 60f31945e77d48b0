package main

import (
	"bytes"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

func execute(args ...string) (string, error) {
	cmd := rootCommand("", false)
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	err := cmd.Execute()
	return out.String(), err
}

func TestWrongCommandLines(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"prf"}, `no command "prf"`},
		{[]string{"perf", "more"}, `perf has no command "more"`},
		{[]string{"perf", "scenario"}, "the name of a scenario: publish, "},
		{[]string{"perf", "scenario", "mixed", "-x", "0", "-y", "0"}, "a producer or a consumer"},
		{[]string{"perf", "scenario", "tx", "-c", "5"}, "tx runs one operation at a time"},
		{[]string{"perf", "scenario", "tx", "--queues", "0"}, "tx needs a queue"},
		{[]string{"perf", "scenario", "rpc", "-y", "0"}, "a consumer that replies"},
		{[]string{"perf", "scenario", "get", "-C", "0"}, "get needs a count"},
		{[]string{"perf", "--no-such"}, "unknown flag"},
		{[]string{"perf", "-x", "0", "-y", "0"}, "a producer or a consumer"},
		{[]string{"perf", "-z", "soon"}, "neither a number of seconds nor a duration"},
		{[]string{"perf", "--output", "yaml"}, "neither text nor json"},
		{[]string{"perf", "--queue-arg", "x"}, "not name=value"},
	} {
		_, err := execute(c.args...)
		if err == nil || !strings.Contains(err.Error(), c.want) || client.ExitCode(err) != ctl.ExitUsage {
			t.Errorf("%q: %v with exit code %d, want %q with 64", c.args, err, client.ExitCode(err), c.want)
		}
	}
}

func TestNoBroker(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	l.Close()
	_, err = execute("perf", "--uri", "amqp://"+address)
	var refused *net.OpError
	if !errors.As(err, &refused) || client.ExitCode(err) != ctl.ExitFailure || !strings.Contains(err.Error(), address) {
		t.Errorf("%v with exit code %d, want a network error that names %s with 1", err, client.ExitCode(err), address)
	}
}

func TestHelp(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{}, {"--help"}, {"perf", "--help"}, {"--version"}, {"completion", "bash"}} {
		if out, err := execute(args...); err != nil || !strings.Contains(out, "brokerctl") {
			t.Errorf("%q: %v, %s", args, err, out)
		}
	}
}
