package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var definitionsCommand = noun("definitions", "definition", "Export and import what is defined, in RabbitMQ's JSON",
	definitionsExport, definitionsImport, definitionsDiff, definitionsApply)

// maxDefinitions is the largest definitions file, in bytes, that fits a request.
const maxDefinitions = client.MaxRequest - 64<<10

func (c *call) definitions() adminv1.DefinitionServiceClient {
	return adminv1.NewDefinitionServiceClient(c.conn)
}

var stepColumns = output.Columns[*adminv1.DefinitionStep]{
	{Name: "action", Get: func(s *adminv1.DefinitionStep) any { return enum(s.GetAction().String(), "DEFINITION_ACTION_") }},
	{Name: "kind", Get: func(s *adminv1.DefinitionStep) any { return s.GetKind() }},
	{Name: "vhost", Get: func(s *adminv1.DefinitionStep) any { return s.GetVhost() }},
	{Name: "name", Get: func(s *adminv1.DefinitionStep) any { return s.GetName() }},
	{Name: "text", Get: func(s *adminv1.DefinitionStep) any { return s.GetText() }},
}

var definitionsExport = verb{
	use: "export [FILE]", short: "Write what is defined as RabbitMQ's JSON",
	long: "export writes users, virtual hosts, permissions, policies, queues, exchanges, bindings and so on to a file (mode 0600, as it\n" +
		"holds hashes of passwords) or to standard output, and of one virtual host only if --vhost is given.",
	example: "brokerctl definitions export --file definitions.json\nbrokerctl definitions export --vhost /",
	args:    atMost(1, "one file"),
	flags:   fileFlag,
	run: func(c *call) error {
		file, err := c.flagOrArgument("file")
		if err != nil {
			return err
		}
		data, err := c.exportDefinitions(c.chosenVHost())
		if err != nil {
			return err
		}
		if file == "" || file == "-" {
			_, err := c.out.Write(data)
			return writeProblem(err)
		}
		if err := client.WriteFile(file, data); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "file", Value: file}, {Name: "bytes", Value: len(data)}}, "wrote %d bytes to %s", len(data), file)
	},
}

// exportDefinitions returns the JSON with a line end.
func (c *call) exportDefinitions(vhost string) ([]byte, error) {
	r, err := c.definitions().ExportDefinitions(c.long(), &adminv1.ExportDefinitionsRequest{Vhost: vhost})
	if err != nil {
		return nil, err
	}
	c.warnAll(r.GetWarnings())
	data := r.GetDefinitions()
	if len(data) == 0 || data[len(data)-1] != '\n' {
		data = append(data, '\n')
	}
	return data, nil
}

func fileFlag(fs *pflag.FlagSet) {
	fs.String("file", "", "the file (or as an argument), - for standard input or output")
}

// withDefinitions adapts a command that reads a definitions file. It passes run the file's name, as
// messages show it, and its content.
func withDefinitions(run func(c *call, name string, data []byte) error) func(*call) error {
	return func(c *call) error {
		file, err := c.flagOrArgument("file")
		if err != nil {
			return err
		}
		if file == "" {
			return usagef("name the file: %s FILE (- for standard input)", c.cmd.CommandPath())
		}
		data, err := c.readFile(file, maxDefinitions)
		if err != nil {
			return err
		}
		return run(c, shownPath(file), data)
	}
}

// showPlan prints the steps of a plan and, except in CSV, its totals and warnings.
func (c *call) showPlan(plan *adminv1.DefinitionPlan, done bool) error {
	skipping := done && c.bool("skip-invalid")
	if c.format == output.JSON || c.format == output.YAML {
		steps := stepColumns.Objects(plan.GetSteps())
		o := output.Object{
			{Name: "creates", Value: plan.GetCreates()},
			{Name: "updates", Value: plan.GetUpdates()},
			{Name: "deletes", Value: plan.GetDeletes()},
			{Name: "conflicts", Value: plan.GetConflicts()},
			{Name: "unchanged", Value: plan.GetUnchanged()},
			{Name: "warnings", Value: plan.GetWarnings()},
			{Name: "steps", Value: steps},
		}
		if skipping {
			o = append(o, output.Member{Name: "skipped", Value: plan.GetSkipped()})
		}
		return c.show(o)
	}
	c.warnAll(plan.GetWarnings())
	for _, s := range plan.GetSkipped() {
		c.warn("left out: %s", s)
	}
	if _, err := stepColumns.Select(c.columns, c.format); err != nil {
		return usageError(err)
	}
	if len(plan.GetSteps()) > 0 || c.format == output.CSV {
		if err := printRows(c, c.out, stepColumns, plan.GetSteps(), 0); err != nil || c.format == output.CSV {
			return err
		}
	}
	return c.println(planText(plan, done))
}

func (c *call) warnAll(warnings []string) {
	for _, w := range warnings {
		c.warn("%s", w)
	}
}

func planText(plan *adminv1.DefinitionPlan, done bool) string {
	verbs := []string{"to create", "to change", "to delete"}
	if done {
		verbs = []string{"created", "changed", "deleted"}
	}
	var parts []string
	for i, n := range []uint64{plan.GetCreates(), plan.GetUpdates(), plan.GetDeletes()} {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, verbs[i]))
		}
	}
	if n := plan.GetConflicts(); n > 0 {
		parts = append(parts, fmt.Sprintf("%d in conflict", n))
	}
	parts = append(parts, fmt.Sprintf("%d unchanged", plan.GetUnchanged()))
	if n := len(plan.GetSkipped()); n > 0 {
		parts = append(parts, fmt.Sprintf("%d left out", n))
	}
	return strings.Join(parts, ", ")
}

var definitionsImport = verb{
	use: "import FILE", short: "Add what a file defines",
	long: "import adds what a file defines. Queues and exchanges that are there stay as they are; users, permissions, policies and\n" +
		"parameters are replaced; it prints which. A file with a mistake changes nothing, unless --skip-invalid is given: then everything\n" +
		"else is imported, and what is left out is listed. With --vhost the file is that of a single virtual host, and what it defines\n" +
		"goes there, with the description, tags, default queue type and limits that it has for the virtual host; this is so for diff and\n" +
		"apply, too. A file may have almost 256 MiB, and 512 MiB at definitions.load.",
	example: "brokerctl definitions import definitions.json\nbrokerctl definitions import --file definitions.json --output json\n" +
		"brokerctl definitions import definitions.json --skip-invalid",
	args: atMost(1, "one file"),
	flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("skip-invalid", false, "import what is right if something in the file is wrong")
	},
	run: withDefinitions(func(c *call, name string, data []byte) error {
		plan, err := c.importDefinitions(name, data)
		if err != nil {
			return err
		}
		return c.showPlan(plan, true)
	}),
}

func (c *call) importDefinitions(name string, data []byte) (*adminv1.DefinitionPlan, error) {
	wait := c.working("importing " + name)
	defer wait()
	r, err := c.definitions().ImportDefinitions(c.long(), &adminv1.ImportDefinitionsRequest{Definitions: data, File: name, Vhost: c.chosenVHost(),
		HoldBackLinks: new(false), SkipInvalid: c.bool("skip-invalid")})
	return r.GetPlan(), err
}

func (c *call) diffDefinitions(name string, data []byte, prune bool) (*adminv1.DefinitionPlan, error) {
	r, err := c.definitions().DiffDefinitions(c.long(), &adminv1.DiffDefinitionsRequest{Definitions: data, File: name, Prune: prune,
		Vhost: c.chosenVHost()})
	return r.GetPlan(), err
}

var definitionsDiff = verb{
	use: "diff FILE", short: "Tell what would have to change to match a file",
	columns: stepColumns.Names(),
	long:    "diff compares the cluster with a file. The exit code is 1 if there is a difference.",
	example: "brokerctl definitions diff definitions.json\nbrokerctl definitions diff --file definitions.json --prune --output json",
	args:    atMost(1, "one file"),
	flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("prune", false, "what is not in the file counts as a difference")
	},
	run: withDefinitions(func(c *call, name string, data []byte) error {
		plan, err := c.diffDefinitions(name, data, c.bool("prune"))
		if err != nil {
			return err
		}
		if err := c.showPlan(plan, false); err != nil {
			return err
		}
		if n := plan.GetCreates() + plan.GetUpdates() + plan.GetDeletes() + plan.GetConflicts(); n > 0 {
			return client.Problemf(exitFailure, "the cluster and %s differ in %d objects", name, n)
		}
		return nil
	}),
}

var definitionsApply = verb{
	use: "apply FILE", short: "Make the cluster match a file",
	long: "apply creates and changes what is different and with --prune deletes what is not in the file, queues with their messages\n" +
		"included. It prints the plan; --dry-run does nothing else. Deleting needs a confirmation. The exit code is 65 if something is\n" +
		"in conflict: it has other properties and cannot be changed.",
	example: "brokerctl definitions apply definitions.json --prune --dry-run\nbrokerctl definitions apply --file definitions.json",
	args:    atMost(1, "one file"),
	flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("prune", false, "delete what is not in the file")
		fs.Bool("dry-run", false, "only print the plan")
	},
	run: withDefinitions(func(c *call, name string, data []byte) error {
		prune, dry := c.bool("prune"), c.bool("dry-run")
		if prune && !c.yes && !dry {
			plan, err := c.diffDefinitions(name, data, true)
			if err != nil {
				return err
			}
			if n := plan.GetDeletes(); n > 0 {
				if err := c.confirm("Applying %s deletes %d objects (--dry-run shows them). Apply it", name, n); err != nil {
					return err
				}
			}
		}
		stop := c.working("applying " + name)
		r, err := c.definitions().ApplyDefinitions(c.long(), &adminv1.ApplyDefinitionsRequest{Definitions: data, File: name,
			Prune: prune, DryRun: dry, Vhost: c.chosenVHost()})
		stop()
		if err != nil {
			return err
		}
		if err := c.showPlan(r.GetPlan(), !dry); err != nil {
			return err
		}
		if n := r.GetPlan().GetConflicts(); n > 0 {
			return client.Problemf(client.ExitData, "%d objects are in conflict with %s: delete them first if they shall be as it says", n, name)
		}
		return nil
	}),
}
