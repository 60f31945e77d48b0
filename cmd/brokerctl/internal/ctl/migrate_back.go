package ctl

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var migrateBack = Verb{
	Use: "back", Short: "Move definitions and messages to a RabbitMQ, at any time",
	Long: "back gives a RabbitMQ, which may be empty, the definitions of this cluster. It prints each feature that RabbitMQ lacks, and\n" +
		"what becomes of it. The messages then follow their consumers, and back succeeds when the queues here are empty and no\n" +
		"client is connected. Otherwise it says what is left and exits with 75, and the cluster goes on. Without --to, it takes\n" +
		"RabbitMQ and the virtual hosts from the running migration.",
	Example: "brokerctl migrate back --to http://admin@rabbit:15672 --dry-run\n" +
		"brokerctl migrate back --to http://admin@rabbit:15672 --wait 1h",
	Flags: func(fs *pflag.FlagSet) {
		rabbitFlags(fs, "to")
		prefetchFlag(fs)
		fs.Bool("accept-differences", false, "go on although RabbitMQ's settings may discard messages that are kept here")
		fs.Bool("dry-run", false, "only print the plan")
		drainFlags(fs)
	},
	Run: func(c *Call) error {
		o, err := c.rabbitOptions("to")
		if err == nil && c.Changed("to") {
			o.From, err = c.rabbitURL("to")
		}
		if err != nil {
			return err
		}
		stop := c.working("translating the definitions")
		r, err := c.migrations().MigrateBack(c.Long(), &adminv1.MigrateBackRequest{Migration: o, DryRun: c.Bool("dry-run"),
			RestartDelays: c.Bool("restart-delays"), IgnoreIdleClients: c.Bool("ignore-idle-clients"), KeepLogin: true})
		stop()
		if err != nil {
			return err
		}
		if err := c.checked(r.GetPlan().GetCheck()); err != nil {
			return err
		}
		if err := c.showBackPlan(r.GetPlan()); err != nil {
			return err
		}
		if refusal := r.GetPlan().GetRefusal(); refusal != "" {
			return client.Problemf(client.ExitData, "%s", refusal)
		}
		if c.Bool("dry-run") {
			return nil
		}
		m, err := c.reachEnd(true)
		if err != nil {
			return err
		}
		if c.Format != output.Table { // scripts get one document, the plan
			c.WarnAll(m.GetWarnings())
		} else if err := c.showMigration(c.Out, m); err != nil {
			return err
		}
		return c.checked(m.GetCheck())
	},
}

func (c *Call) showBackPlan(plan *adminv1.MigrationPlan) error {
	if c.Format != output.Table {
		return c.showMigrationPlan(plan, "")
	}
	m := plan.GetSource()
	var p prose
	p.list(fmt.Sprintf("Carries over to RabbitMQ %s at %s", m.GetVersion(), m.GetFrom()), definitionCounts(plan))
	p.list("Changes, or does not carry over", plan.GetLeftOut())
	p.list("Notes", plan.GetNotes())
	p.differences(plan.GetDifferences(), "back needs --accept-differences")
	p.list("To move", amounts(m, (*adminv1.MigrationQueue).GetHere))
	if c.Bool("dry-run") {
		p.line("Nothing was changed.")
	} else {
		p.line("RabbitMQ has the definitions. Point the applications at it.")
	}
	return p.print(c.Out)
}

// wayBack sums up the status of migrate back.
func (p *prose) wayBack(m *adminv1.Migration) {
	state := "has not ended"
	if m.GetPhase() == adminv1.MigrationPhase_MIGRATION_PHASE_ABORTED {
		state = "is complete"
	}
	if m.GetCheck().GetFailureCount() > 0 {
		state = "has ended with problems"
	}
	p.line("The way back to %s %s: %d messages moved there, %d here.", m.GetFrom(), state, m.GetReturned(), m.GetMoved())
	if m.GetSurveyed() != nil {
		p.line("The queues here have %d messages. Node %s does the work.", m.GetHere(), m.GetNode())
	}
}
