//go:build e2e

package differential

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

var toolSeeds = flag.Uint64("tools", 12, "number of random programs over HTTP and rabbitmqctl")

// tool runs a command line. out is its complaint if it has failed.
type tool func(args ...string) (out string, failed bool, err error)

// output ends the step unless the command succeeds.
func (run tool) output(args ...string) string {
	out, failed, err := run(args...)
	check(err)
	if failed {
		check(fmt.Errorf("%q: %s", args, out))
	}
	return out
}

// toolOf returns brokerctl under one of RabbitMQ's names, on the machine of n.
func toolOf(n node, brokerctl, name string, env ...string) tool {
	return func(args ...string) (string, bool, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
		defer cancel()
		var out, errs bytes.Buffer
		cmd := exec.CommandContext(ctx, brokerctl, args...)
		cmd.Args[0], cmd.Stdout, cmd.Stderr = name, &out, &errs
		cmd.Env = slices.Concat(n.Env, []string{"BROKERCTL_DATA_DIR=" + n.data}, env)
		err := cmd.Run()
		if cmd.ProcessState.ExitCode() > 0 {
			return errs.String(), true, nil
		}
		return out.String(), false, err
	}
}

// TestDifferentialTools compares what provisioning and monitoring tools see, on one node of RabbitMQ
// and on three of brokerd.
func TestDifferentialTools(t *testing.T) {
	dir := programDir(t)
	l, server, brokerctl := newLogins(dir), filepath.Join(dir, "rabbitmq-server"), filepath.Join(dir, "brokerctl")
	rabbit := newBroker(t, l)
	s := testrabbit.New(t, testrabbit.Options{Version: testrabbit.V4, Config: rabbit.config(),
		Plugins: append([]string{"rabbitmq_sharding"}, plugins...)}) // it has policy keys
	rabbit.amqp, rabbit.http, rabbit.ctl = s.AMQP, s.HTTP, s.Console(t).Run
	testmust.Succeed(t, testproc.Build(t.Context(), "brokerd", server, "-tags", testproc.Checked))
	testmust.Succeed(t, testproc.Build(t.Context(), "brokerctl", brokerctl, "-tags", testproc.Checked))
	c := startCluster(t, l, server)
	for _, n := range c {
		n.ctl = toolOf(n, brokerctl, "rabbitmqctl")
	}
	known := slices.Concat(readTable(t, differencesFile), threeReplicas)
	lists{pair{rabbit, c[0].broker}, known, c[0], brokerctl}.check(t)
	brokers := pair{rabbit, c.anyNode()}
	// The programs run in turn, so that no list of vhosts or users meets a deletion.
	for seed := *firstSeed; seed < *firstSeed+*toolSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			provision(seed).play(t, brokers, known)
		})
	}
}
