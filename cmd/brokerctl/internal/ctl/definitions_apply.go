package ctl

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var definitionsApply = Verb{
	Use: "apply FILE", Short: "Make the cluster match a file",
	Long: "apply creates and updates objects to match the file or directory, as one change, and prints its plan. --prune\n" +
		"also deletes objects that are not in the file, including queues with their messages, and asks for confirmation.\n" +
		"If the plan changes after that, nothing is applied and the exit code is 75.\n\n" +
		"With --owner, --prune deletes only what that owner has applied before, and no queue with messages or consumers\n" +
		"unless you pass --force.\n\n" +
		"The exit code is 65 if an existing object has properties that cannot be changed, or another owner. With --owner\n" +
		"or --alter, nothing is applied then.",
	Example: "brokerctl definitions apply definitions.json --prune --dry-run\nbrokerctl definitions apply --file definitions.json",
	Args:    AtMost(1, "one file"),
	Flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("prune", false, "delete what is not in the file")
		fs.Bool("dry-run", false, "only print the plan")
		termsFlags(fs)
		fs.Bool("force", false, "let the owner's prune delete what is in use")
	},
	Run: needsOwnerName(withDefinitions(func(c *Call, name string, files []*adminv1.DefinitionFile) error {
		if c.Bool("force") && (c.Text("owner") == "" || !c.Bool("prune")) {
			return Usagef("--force needs --owner and --prune")
		}
		plan, err := c.applyConfirmed(name, files)
		if err != nil {
			return err
		}
		if err := c.showPlan(plan, !c.Bool("dry-run")); err != nil {
			return err
		}
		return c.conflictsOf(plan, name)
	})),
}

func termsFlags(fs *pflag.FlagSet) {
	fs.String("owner", "", "who manages the objects of the file, such as a team")
	fs.Bool("alter", false, "change the arguments of queues and exchanges in place")
}

// needsOwnerName refuses an empty --owner. From an unset variable, that would prune the objects of everybody.
func needsOwnerName(run func(*Call) error) func(*Call) error {
	return func(c *Call) error {
		if c.Changed("owner") && c.Text("owner") == "" {
			return Usagef("--owner is empty: give a name, or leave the flag out")
		}
		return run(c)
	}
}

// tellSteps warns of a plan that is not one change.
func (c *Call) tellSteps(plan *adminv1.DefinitionPlan) {
	if why := plan.GetStepwise(); why != "" {
		c.warnOnce([]string{"the changes take effect in steps, because " + why +
			": new routes first, then limits, then deletions. Meanwhile a message can take both an old and a new route"})
	}
}

// maxUnasked bounds how often apply plans again, if the cluster changes under a plan that needs no question.
const maxUnasked = 3

// applyConfirmed applies the files. If they may delete something, it applies only the plan that it has seen.
func (c *Call) applyConfirmed(name string, files []*adminv1.DefinitionFile) (*adminv1.DefinitionPlan, error) {
	if c.Yes || c.Bool("dry-run") || (!c.Bool("prune") && !c.wholeOrNothing()) {
		return c.applyDefinitions(name, files, "")
	}
	for attempt := 1; ; attempt++ {
		plan, err := c.diffDefinitions(files)
		if err != nil {
			return nil, err
		}
		asked, err := c.confirmPlan(name, plan)
		if err != nil {
			return nil, err
		}
		plan, err = c.applyDefinitions(name, files, plan.GetFingerprint())
		if asked || attempt == maxUnasked || status.Code(err) != codes.Aborted {
			return plan, err
		}
	}
}

// confirmPlan asks before a plan deletes objects. With --owner or --alter, it also asks before a limit
// discards messages.
func (c *Call) confirmPlan(name string, plan *adminv1.DefinitionPlan) (asked bool, _ error) {
	effects := plan.GetEffects()
	discards := c.wholeOrNothing() && (effects.GetDiscarded() > 0 || effects.GetUncounted() > 0)
	if (plan.GetDeletes() == 0 && !discards) || (plan.GetConflicts() > 0 && c.wholeOrNothing()) {
		return false, nil
	}
	c.tellSteps(plan)
	c.tellEffects(effects, false)
	if n := plan.GetDeletes(); n > 0 {
		return true, c.confirm("Applying %s deletes %d objects (--dry-run shows them). Apply it", name, n)
	}
	return true, c.confirm("Applying %s discards messages (--dry-run shows where). Apply it", name)
}

// wholeOrNothing reports whether a conflict refuses the whole file.
func (c *Call) wholeOrNothing() bool { return c.Text("owner") != "" || c.Bool("alter") }

func (c *Call) applyDefinitions(name string, files []*adminv1.DefinitionFile, fingerprint string) (*adminv1.DefinitionPlan, error) {
	defer c.working("applying " + name)()
	u := uploadOf(files, c.wholeOrNothing() || fingerprint != "")
	r, err := c.definitions().ApplyDefinitions(c.Long(), &adminv1.ApplyDefinitionsRequest{
		Definitions: u.data, File: u.name, Files: u.files, Vhost: c.ChosenVHost(), Prune: c.Bool("prune"), DryRun: c.Bool("dry-run"),
		Owner: c.Text("owner"), Alter: c.Bool("alter"), Force: c.Bool("force"), Fingerprint: fingerprint})
	if client.InDoubt(err) {
		c.Warn("if the node has got the request, the change may have been made; applying again settles that")
	}
	return r.GetPlan(), u.explain(err)
}

// ofAnotherOwner reports whether a step is a conflict that no deletion or alteration should end.
func ofAnotherOwner(s *adminv1.DefinitionStep) bool {
	return s.GetAction() == adminv1.DefinitionAction_DEFINITION_ACTION_CONFLICT && strings.Contains(s.GetText(), definitions.HandOver)
}

// conflictsOf returns the error for a plan with conflicts, or nil.
func (c *Call) conflictsOf(plan *adminv1.DefinitionPlan, name string) error {
	switch n := plan.GetConflicts(); {
	case n == 0:
		return nil
	case c.wholeOrNothing():
		return client.Problemf(client.ExitData, "%d objects are in conflict with %s, so nothing of it can be applied", n, name)
	case slices.ContainsFunc(plan.GetSteps(), ofAnotherOwner):
		return client.Problemf(client.ExitData, "%d objects are in conflict with %s: the plan says why", n, name)
	default:
		return client.Problemf(client.ExitData,
			"%d objects are in conflict with %s: delete them first to recreate them from the file, or change their arguments with --alter", n, name)
	}
}
