package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// trialPatience is how long a command waits for a trial that should have ended.
const trialPatience = 90 * time.Second

const trialEnded = adminv1.TrialPhase_TRIAL_PHASE_ENDED

func (c *Call) trials() adminv1.TrialServiceClient { return adminv1.NewTrialServiceClient(c.conn) }

func (c *Call) trial() (*adminv1.Trial, error) {
	r, err := c.trials().GetTrial(c.Ctx, &adminv1.GetTrialRequest{})
	return r.GetTrial(), err
}

var migrateTrial = Verb{
	Use: "trial", Short: "Replay a copy of RabbitMQ's traffic in an empty cluster, and report the differences",
	Long: "trial imports the definitions, switches tracing on at RabbitMQ, and replays what is published there. It takes no message.\n" +
		"Ctrl-C ends it early. It prints a verdict, and exits with 1 if a message was refused or misrouted, and with 75 if the trial\n" +
		"was cut short or could not put RabbitMQ back.",
	Example: "brokerctl migrate trial --from http://admin@rabbit:15672 --for 1h",
	Verbs:   []Verb{trialStatus, trialStop, trialClear},
	Flags: func(fs *pflag.FlagSet) {
		shared := pflag.NewFlagSet("", pflag.ContinueOnError)
		sourceFlags(shared)
		for _, name := range []string{"from", "from-password-file", "from-ca", "amqp", "vhosts", "quorum"} {
			fs.AddFlag(shared.Lookup(name))
		}
		fs.Var(new(Duration(time.Hour)), "for", "how long to replay")
		fs.Uint64("prefetch", 0, "maximum copies in flight per virtual host (default: 256)")
		fs.StringArray("node-url", nil, "management listener of a node that cannot be reached under its name, http://HOST:15672; repeat it")
		fs.StringArray("include-amqp10", nil, "virtual host to trace even with clients of AMQP 1.0, which can then fail and lose messages; repeat it")
		fs.Bool("dry-run", false, "check RabbitMQ, say what the trial would do, and change nothing")
		fs.Bool("detach", false, "return after the start; the cluster ends the trial by itself")
	},
	Run: runTrial,
}

func runTrial(c *Call) error {
	o, err := c.migrationOptions()
	if err != nil {
		return err
	}
	request := &adminv1.StartTrialRequest{Migration: o, Duration: durationpb.New(c.duration("for")), Url: c.list("node-url"),
		IncludeAmqp10: c.list("include-amqp10"), DryRun: true}
	plan, err := c.trials().StartTrial(c.Long(), request)
	if err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return c.showTrialPlan(plan)
	}
	if err := trialPlanText(plan).print(c.Cmd.ErrOrStderr()); err != nil {
		return err
	}
	if err := c.confirm("Trace RabbitMQ at %s for %v", plan.GetTrial().GetFrom(), c.duration("for")); err != nil {
		return err
	}
	if err := c.Ctx.Err(); err != nil {
		return err
	}
	// From here on Ctrl-C must not cut a call short: a trial could run that nobody stops.
	interrupted := c.Ctx.Done()
	c.Ctx = context.WithoutCancel(c.Ctx)
	request.DryRun, request.AwaitTracing = false, c.Bool("detach")
	stop := c.working("importing the definitions")
	started, err := c.trials().StartTrial(c.Long(), request)
	stop()
	if err != nil {
		return err
	}
	if c.Bool("detach") && !tasks.Closed(interrupted) {
		if err := c.showTrial(c.Out, started.GetTrial()); err != nil {
			return err
		}
		return c.checked(started.GetCheck())
	}
	t, err := c.awaitVerdict(started.GetTrial(), c.duration("for"), interrupted)
	switch {
	case err != nil:
		return err
	case t.GetResult() == "different":
		return client.Problemf(client.ExitFailure, "the trial has found differences")
	case t.GetStopped() != "" && !tasks.Closed(interrupted):
		return client.Problemf(client.ExitTemporary, "the trial has ended early: %s", t.GetStopped())
	}
	return c.checked(started.GetCheck())
}

// awaitVerdict follows a trial that has some time left, also while its node is away, and prints the
// verdict. It stops the trial once interrupted is closed.
func (c *Call) awaitVerdict(t *adminv1.Trial, left time.Duration, interrupted <-chan struct{}) (*adminv1.Trial, error) {
	bar := c.progress("seconds replayed")
	begin, away := time.Now(), false
	for t.GetPhase() != trialEnded && time.Since(begin) < left+trialPatience && tasks.Sleep(c.Ctx, endPause) {
		if tasks.Closed(interrupted) || t.GetPhase() == adminv1.TrialPhase_TRIAL_PHASE_ENDING {
			left = min(left, time.Since(begin))
		}
		now, err := c.trial()
		if err == nil && now.GetPhase() == 0 {
			bar.clear()
			return nil, client.Problemf(client.ExitData, "another command has cleared the trial")
		}
		if tasks.Closed(interrupted) && now.GetPhase() == adminv1.TrialPhase_TRIAL_PHASE_RUNNING {
			_, err = c.trials().StopTrial(c.Ctx, &adminv1.StopTrialRequest{})
		}
		if err != nil && !away {
			bar.clear()
			c.WarnAll(append([]string{fmt.Sprintf("%v; if no node returns, put RabbitMQ back by hand", err)}, trialLeftovers(t)...))
		}
		t, away = cmp.Or(now, t), err != nil
		bar.at(uint64(min(time.Since(begin), left).Seconds()), uint64(left.Seconds()))
	}
	bar.clear()
	if err := c.showTrial(c.Out, t); err != nil {
		return nil, err
	}
	if t.GetPhase() != trialEnded {
		return nil, client.Problemf(client.ExitTemporary, "the trial has NOT ended; the cluster keeps trying, and %s waits again",
			shell.Offer(c.ClusterID(), "migrate trial stop"))
	}
	if len(trialLeftovers(t)) > 0 && !c.Bool("force") {
		return nil, client.Problemf(client.ExitTemporary, "run at RabbitMQ: %s; trial stop with --from and an administrator's login does that too",
			strings.Join(trialLeftovers(t), "; "))
	}
	return t, nil
}

var trialStatus = Verb{
	Use: "status", Short: "Show the verdict, or what the trial has found so far",
	Example: "brokerctl migrate trial status\nbrokerctl migrate trial status --output json",
	Run: func(c *Call) error {
		return c.Repeat(func(w io.Writer) error {
			t, err := c.trial()
			if err != nil {
				return err
			}
			return c.showTrial(w, t)
		})
	},
}

var trialStop = Verb{
	Use: "stop", Short: "End the trial now, put tracing back, and show the verdict",
	Example: "brokerctl migrate trial stop",
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("force", false, "give up on nodes of RabbitMQ that do not answer, and print what to run there")
		fs.String("from", "", "after the end, check RabbitMQ again and do the rest with this login, http://USER@HOST:15672")
		passwordFileFlag(fs, "from")
	},
	Run: stopTrial,
}

func stopTrial(c *Call) (err error) {
	request := &adminv1.StopTrialRequest{Force: c.Bool("force")}
	if c.Text("from") != "" {
		if request.Url, err = c.rabbitURL("from"); err != nil {
			return err
		}
	}
	r, err := c.trials().StopTrial(c.Long(), request)
	if err != nil {
		return err
	}
	t, err := c.trial()
	if err != nil {
		return err
	}
	if request.Url != "" {
		if err := c.checked(r.GetCheck()); err != nil {
			return err
		}
	}
	if _, err := c.awaitVerdict(t, 0, nil); err != nil || request.Url != "" || request.Force {
		return err
	}
	return c.checked(r.GetCheck())
}

var trialClear = Verb{
	Use: "clear", Short: "Delete the trial's virtual hosts with all copies, so that a migration can start",
	Long: "clear deletes the virtual hosts of a trial that has ended, with all that is in them, and the verdict. Those that existed\n" +
		"before the trial return empty, with their former permissions and policies. It also deletes the users that the trial has added,\n" +
		"except yours and those that were changed here. Global parameters stay.",
	Example: "brokerctl migrate trial clear --yes",
	Run: func(c *Call) error {
		if c.Changed("vhost") {
			return Usagef("clear acts on all virtual hosts of the trial, and takes no --vhost")
		}
		t, err := c.trial()
		if err != nil {
			return err
		}
		if t.GetPhase() == 0 {
			return c.showTrial(c.Out, t)
		}
		if err := c.confirm("Delete all queues and messages of the vhosts '%s' at %s", strings.Join(t.GetVhosts(), "', '"), c.Target); err != nil {
			return err
		}
		r, err := c.trials().ClearTrial(c.Long(), &adminv1.ClearTrialRequest{})
		if err != nil {
			return err
		}
		if err := c.checked(r.GetCheck()); err != nil {
			return err
		}
		for _, command := range trialLeftovers(t) {
			c.WarnAll([]string{"run at RabbitMQ, unless that is done: " + command})
		}
		return c.done(trialObject(nil), "cleared the trial")
	},
}
