//go:build linux

package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testupgrade"
)

// Origin says how the cluster of a round was set up. The zero value is a new one of plain brokerd.
type Origin struct {
	RabbitMode bool         // the nodes run as in the image
	From       meta.Release // that it was upgraded from, or 0; the round finishes the upgrade
}

// OriginOf gives half of the seeds RabbitMQ mode, and a quarter an upgrade. Each choice has its own
// bits of the seed, and the lowest one chooses short logs, so 48 rounds have all combinations.
func OriginOf(seed uint64) Origin {
	o := Origin{RabbitMode: seed/2%2 == 1}
	if seed/4%4 == 2 {
		o.From = [...]meta.Release{meta.Release05, meta.Release06, meta.Release07}[seed/16%3]
	}
	return o
}

// highPriority is the lowest that a quorum queue prefers in RabbitMQ mode.
const highPriority = 5

// useRabbitMode starts the node under the name that the image gives it. It reads no file of a RabbitMQ
// on this machine, and opens no port but those of its flags.
func (n *node) useRabbitMode() error {
	home := filepath.Join(n.dir, n.name()+"-rabbitmq")
	program, err := filepath.Abs(n.Program)
	if err != nil {
		return err
	}
	if err := os.Mkdir(home, 0o750); err != nil {
		return err
	}
	for _, name := range []string{"CONFIG_FILE", "CONFIG_FILES", "ADVANCED_CONFIG_FILE", "CONF_ENV_FILE", "MNESIA_BASE"} {
		n.Env = append(n.Env, "RABBITMQ_"+name+"="+filepath.Join(home, "none"))
	}
	plugins := "rabbitmq_management"
	if n.mqtt != "" {
		plugins += ",rabbitmq_mqtt"
	}
	if n.streams != "" {
		plugins += ",rabbitmq_stream"
	}
	n.Env = append(n.Env, "HOME="+home, "RABBITMQ_ENABLED_PLUGINS="+plugins, "BROKERD_METRICS_LISTEN=")
	n.Env = append(n.Env, "BROKERD_LOOPBACK_USERS=guest") // the doctor finds the default critical
	n.Program = filepath.Join(home, "rabbitmq-server")
	return os.Symlink(program, n.Program)
}

// startNodes starts a new cluster, or one whose first node has the data of an earlier release.
func (r *round) startNodes(ctx context.Context) error {
	from := r.opts.From
	if from != 0 {
		if err := testupgrade.Prepare(ctx, r.hosts[0].dataDir(), from); err != nil {
			return err
		}
	}
	for _, n := range r.hosts {
		if err := n.Start(); err != nil {
			return err
		}
		if from == 0 {
			continue
		}
		// Without this wait, the others might found a cluster of their own.
		if err := n.awaitBehaviour(ctx, from); err != nil {
			return fmt.Errorf("cluster not ready: %w", err)
		}
	}
	return nil
}

// awaitBehaviour waits until the node says that it has the behaviour of a release.
func (n *node) awaitBehaviour(ctx context.Context, r meta.Release) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	return n.insist(ctx, func(service adminv1.UpgradeServiceClient) error {
		plan, err := service.PlanUpgrade(ctx, &adminv1.PlanUpgradeRequest{})
		if has := plan.GetStatus().GetBehaviour(); err == nil && has != r.String() {
			return fmt.Errorf("%s has the behaviour of %s, not of %s", n.name(), has, r)
		}
		return err
	})
}

// insist repeats a request about the upgrade until it succeeds.
func (n *node) insist(ctx context.Context, request func(adminv1.UpgradeServiceClient) error) error {
	return until(ctx, func() (Outcome, error) {
		err := n.ask(func(conn *grpc.ClientConn) error { return request(adminv1.NewUpgradeServiceClient(conn)) })
		if err != nil {
			return Unknown, err
		}
		return OK, nil
	})
}

// finishUpgrade runs upgrade finish amid the faults, if the round has an upgrade. That excuses nothing.
func (r *round) finishUpgrade(ctx context.Context) error {
	if r.opts.From == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.opts.Length+recoverTime)
	defer cancel()
	rng := newSource(r.opts.Seed, 'f')
	pause(ctx, rng.between(r.opts.Length/4, r.opts.Length*3/4))
	err := r.hosts[rng.IntN(len(r.hosts))].insist(ctx, func(service adminv1.UpgradeServiceClient) error {
		attempt, cancel := context.WithTimeout(ctx, finishTime)
		defer cancel()
		_, err := service.FinishUpgrade(attempt, &adminv1.FinishUpgradeRequest{})
		return err
	})
	if err != nil {
		return fmt.Errorf("upgrade finish: %w", err)
	}
	r.opts.Log("the upgrade is finished")
	return nil
}

// finishTime bounds one attempt to finish the upgrade.
const finishTime = 20 * time.Second

// checkUpgrade requires that the finish has reached all nodes, and has outlasted the faults.
func (r *round) checkUpgrade(ctx context.Context) error {
	if r.opts.From == 0 {
		return nil
	}
	for _, n := range r.hosts {
		if err := n.awaitBehaviour(ctx, meta.NewestRelease); err != nil {
			return err
		}
	}
	return nil
}
