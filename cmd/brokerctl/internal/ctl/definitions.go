package ctl

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var DefinitionsCommand = noun("definitions", "definition", "Export, check and apply definitions: RabbitMQ's JSON, or YAML",
	definitionsExport, definitionsImport, definitionsDiff, definitionsApply, definitionsCheck, definitionsSchema)

// MaxDefinitions is the largest definitions file, in bytes, that fits a request.
const MaxDefinitions = client.MaxRequest - 64<<10

func (c *Call) definitions() adminv1.DefinitionServiceClient {
	return adminv1.NewDefinitionServiceClient(c.conn)
}

var stepColumns = output.Columns[*adminv1.DefinitionStep]{
	{Name: "action", Get: func(s *adminv1.DefinitionStep) any { return Enum(s.GetAction().String(), "DEFINITION_ACTION_") }},
	{Name: "kind", Get: func(s *adminv1.DefinitionStep) any { return s.GetKind() }},
	{Name: "vhost", Get: func(s *adminv1.DefinitionStep) any { return s.GetVhost() }},
	{Name: "name", Get: func(s *adminv1.DefinitionStep) any { return s.GetName() }},
	{Name: "text", Get: func(s *adminv1.DefinitionStep) any { return s.GetText() }},
}

var definitionsExport = Verb{
	Use: "export [FILE]", Short: "Export definitions as RabbitMQ's JSON, or as YAML",
	Long: "export writes users, virtual hosts, permissions, policies, queues, exchanges and bindings to a file or to\n" +
		"standard output. The file has mode 0600, because it contains password hashes. --vhost exports one virtual\n" +
		"host. A warning names what RabbitMQ would refuse; --for rabbitmq translates that, and says what becomes of it.\n" +
		"--output yaml exports YAML to standard output, or to a file that ends in .yaml or .yml.",
	Example: "brokerctl definitions export --file definitions.json\nbrokerctl definitions export --vhost /",
	Args:    AtMost(1, "one file"),
	Flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.String("for", "", "translate or leave out what this broker lacks: rabbitmq")
	},
	Run: func(c *Call) error {
		file, err := c.flagOrArgument("file")
		if err != nil {
			return err
		}
		data, err := c.ExportDefinitions(c.ChosenVHost())
		if err != nil {
			return err
		}
		if data, err = c.inOutputFormat(data, file); err != nil {
			return err
		}
		if file == "" || file == "-" {
			_, err := c.Out.Write(data)
			return WriteProblem(err)
		}
		if err := client.WriteFile(file, data); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "file", Value: file}, {Name: "bytes", Value: len(data)}}, "wrote %d bytes to %s", len(data), file)
	},
}

// inOutputFormat converts an export for --output yaml. A file with another ending stays JSON, because
// scripts pass that flag for the report of what was written.
func (c *Call) inOutputFormat(export []byte, file string) ([]byte, error) {
	ending := strings.ToLower(filepath.Ext(file))
	takesYAML := file == "" || file == "-" || ending == ".yaml" || ending == ".yml"
	if c.Format != output.YAML || !takesYAML {
		return export, nil
	}
	data, err := definitions.ToYAML(export)
	if !definitions.FitsYAML(data) {
		c.Warn("this is too large to be imported as one YAML file; export JSON for that")
	}
	return data, err
}

// ExportDefinitions returns the JSON with a line end.
func (c *Call) ExportDefinitions(vhost string) ([]byte, error) {
	translate := c.Changed("for")
	if translate && c.Text("for") != "rabbitmq" {
		return nil, Usagef("--for takes only rabbitmq")
	}
	r, err := c.definitions().ExportDefinitions(c.Long(), &adminv1.ExportDefinitionsRequest{Vhost: vhost, ForRabbitmq: translate})
	if err != nil {
		return nil, err
	}
	if translate && !r.GetForRabbitmq() {
		return nil, client.Problemf(client.ExitFailure, "the node is too old for --for: upgrade it first")
	}
	c.WarnAll(r.GetWarnings())
	data := r.GetDefinitions()
	if len(data) == 0 || data[len(data)-1] != '\n' {
		data = append(data, '\n')
	}
	return data, nil
}

func fileFlag(fs *pflag.FlagSet) {
	fs.String("file", "", "the file (or as an argument), - for standard input or output")
	fs.VarP(fileAlias{fs}, "filename", "f", "the same as --file")
}

// fileAlias is kubectl's flag for --file. It is one of its own, so that it can refuse a repetition, of which
// users of kubectl expect all to count. Released scripts may repeat --file, and mean the last.
type fileAlias struct{ fs *pflag.FlagSet }

func (a fileAlias) Set(name string) error { return a.fs.Set("file", name) }
func (a fileAlias) String() string        { return a.fs.Lookup("file").Value.String() }
func (a fileAlias) Type() string          { return "string" }

// showPlan prints the steps of a plan and, except in CSV, its totals and warnings.
func (c *Call) showPlan(plan *adminv1.DefinitionPlan, done bool) error {
	c.warnOnce(plan.GetEffects().GetWarnings())
	c.tellSteps(plan)
	skipping := done && c.Bool("skip-invalid")
	if c.Format == output.JSON || c.Format == output.YAML {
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
		if len(plan.GetEffects().GetItems()) > 0 {
			o = append(o, effectsObject(plan.GetEffects())...)
		}
		if plan.GetStepwise() != "" {
			o = append(o, output.Member{Name: "stepwise", Value: plan.GetStepwise()})
		}
		return c.Show(o)
	}
	c.tellEffects(plan.GetEffects(), !done)
	c.WarnAll(plan.GetWarnings())
	for _, s := range plan.GetSkipped() {
		c.Warn("left out: %s", s)
	}
	if _, err := stepColumns.Select(c.Columns, c.Format); err != nil {
		return UsageError(err)
	}
	if len(plan.GetSteps()) > 0 || c.Format == output.CSV {
		if err := printRows(c, c.Out, stepColumns, plan.GetSteps(), 0); err != nil || c.Format == output.CSV {
			return err
		}
	}
	return c.Println(planText(plan, done))
}

func (c *Call) WarnAll(warnings []string) {
	for _, w := range warnings {
		c.Warn("%s", w)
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

var definitionsImport = Verb{
	Use: "import FILE", Short: "Import the definitions in a file",
	Long: "import adds the objects in a file and prints what changed. It keeps existing queues and exchanges, and\n" +
		"replaces users, permissions, policies and parameters. An invalid file changes nothing, unless you pass\n" +
		"--skip-invalid.\n\n" +
		"With --vhost, import, diff and apply treat the file as the export of one virtual host, including its\n" +
		"description, tags, default queue type and limits. FILE is JSON, YAML or a directory of such files. JSON must\n" +
		"be smaller than 256 MiB, or 512 MiB for definitions.load. A YAML file may have 4 MiB.",
	Example: "brokerctl definitions import definitions.json\nbrokerctl definitions import --file definitions.json --output json\n" +
		"brokerctl definitions import definitions.json --skip-invalid",
	Args: AtMost(1, "one file"),
	Flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("skip-invalid", false, "import the valid objects and list the invalid ones")
		dryRunFlag(fs)
	},
	Run: withDefinitions(func(c *Call, name string, files []*adminv1.DefinitionFile) error {
		if c.Bool("dry-run") {
			plan, err := c.diffDefinitions(files)
			if err != nil {
				return err
			}
			return c.showPlan(plan, false)
		}
		plan, err := c.ImportDefinitions(name, files...)
		if err != nil {
			return err
		}
		return c.showPlan(plan, true)
	}),
}

func (c *Call) ImportDefinitions(name string, files ...*adminv1.DefinitionFile) (*adminv1.DefinitionPlan, error) {
	wait := c.working("importing " + name)
	defer wait()
	u := uploadOf(files, false)
	r, err := c.definitions().ImportDefinitions(c.Long(), &adminv1.ImportDefinitionsRequest{Definitions: u.data, File: u.name, Files: u.files,
		Vhost: c.ChosenVHost(), HoldBackLinks: new(false), SkipInvalid: c.Bool("skip-invalid")})
	return r.GetPlan(), u.explain(err)
}

func (c *Call) diffDefinitions(files []*adminv1.DefinitionFile) (*adminv1.DefinitionPlan, error) {
	u := uploadOf(files, c.wholeOrNothing())
	r, err := c.definitions().DiffDefinitions(c.Long(), &adminv1.DiffDefinitionsRequest{Definitions: u.data, File: u.name, Files: u.files,
		Prune: c.Bool("prune"), Vhost: c.ChosenVHost(), Owner: c.Text("owner"), Alter: c.Bool("alter")})
	return r.GetPlan(), u.explain(err)
}

var definitionsDiff = Verb{
	Use: "diff FILE", Short: "Compare the cluster with a definitions file",
	Columns: stepColumns.Names(),
	Long:    "diff compares the cluster with a file. The exit code is 1 if there is a difference.",
	Example: "brokerctl definitions diff definitions.json\nbrokerctl definitions diff --file definitions.json --prune --output json",
	Args:    AtMost(1, "one file"),
	Flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.Bool("prune", false, "what is not in the file counts as a difference")
		termsFlags(fs)
	},
	Run: needsOwnerName(withDefinitions(func(c *Call, name string, files []*adminv1.DefinitionFile) error {
		plan, err := c.diffDefinitions(files)
		if err != nil {
			return err
		}
		if err := c.showPlan(plan, false); err != nil {
			return err
		}
		if n := plan.GetCreates() + plan.GetUpdates() + plan.GetDeletes() + plan.GetConflicts(); n > 0 {
			return client.Problemf(ExitFailure, "the cluster and %s differ in %d objects", name, n)
		}
		return nil
	})),
}
