package ctl

import (
	"encoding/json"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ParametersCommand = noun("parameters", "parameter", "Runtime parameters",
	parametersList, parametersShow, parametersSet, parametersDelete)

var ParameterColumns = output.Columns[*adminv1.Parameter]{
	{Name: "component", Get: func(p *adminv1.Parameter) any { return p.GetComponent() }},
	{Name: "name", Get: func(p *adminv1.Parameter) any { return p.GetName() }},
	{Name: "vhost", Get: func(p *adminv1.Parameter) any { return p.GetVhost() }},
	{Name: "value", Get: func(p *adminv1.Parameter) any { return json.RawMessage(p.GetValue()) }},
}

func (c *Call) parameters() adminv1.ParameterServiceClient {
	return adminv1.NewParameterServiceClient(c.conn)
}

func (c *Call) ParameterPages(request *adminv1.ListParametersRequest) Fetcher[*adminv1.Parameter] {
	return pages(c, c.parameters().ListParameters, request, (*adminv1.ListParametersResponse).GetParameters)
}

var parametersList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List parameters",
	Columns: withOwner(ParameterColumns).Names(),
	Example: "brokerctl parameters list\nbrokerctl parameters list --global",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.String("component", "", "only those of this component")
		fs.Bool("global", false, "only those that are in no virtual host")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		r := &adminv1.ListParametersRequest{Vhost: vhost, Component: c.Text("component"), NamePrefix: c.Text("prefix"),
			NameRegex: c.Text("regex"), Global: c.Bool("global")}
		if r.Global {
			r.Vhost = ""
		}
		return List(c, withOwner(ParameterColumns), c.ParameterPages(r))
	}),
}

// parameterKey reads COMPONENT NAME, or NAME with --global, and returns the arguments that follow.
func (c *Call) parameterKey() (p *adminv1.Parameter, rest []string, _ error) {
	p = &adminv1.Parameter{Vhost: c.VHost}
	if c.Bool("global") {
		if len(c.Args) < 1 {
			return nil, nil, Usagef("name the parameter: %s --global NAME", c.Cmd.CommandPath())
		}
		return &adminv1.Parameter{Name: c.Args[0]}, c.Args[1:], nil
	}
	if len(c.Args) < 2 {
		return nil, nil, Usagef("name the parameter: %s COMPONENT NAME (or --global NAME)", c.Cmd.CommandPath())
	}
	p.Component, p.Name = c.Args[0], c.Args[1]
	return p, c.Args[2:], nil
}

func globalFlag(fs *pflag.FlagSet) {
	fs.Bool("global", false, "a parameter that is in no virtual host and has no component")
}

var parametersShow = Verb{
	Use: "show COMPONENT NAME", Short: "Show a parameter",
	Example: "brokerctl parameters show --global cluster_tags",
	Args:    AtMost(2, "a component and a name"), Flags: globalFlag,
	Run: func(c *Call) error {
		p, _, err := c.parameterKey()
		if err != nil {
			return err
		}
		r, err := c.parameters().GetParameter(c.Ctx, &adminv1.GetParameterRequest{Vhost: p.Vhost, Component: p.Component, Name: p.Name})
		if err != nil {
			return err
		}
		return c.Show(andOwner(ParameterColumns.Object(r.GetParameter()), r.GetParameter()))
	},
}

var parametersSet = Verb{
	Use: "set COMPONENT NAME VALUE", Short: "Create or replace a parameter",
	Example: "brokerctl parameters set --global cluster_tags '{\"region\": \"eu\"}'",
	Args:    AtMost(3, "a component, a name and a value"), Flags: globalFlag,
	Run: func(c *Call) error {
		p, rest, err := c.parameterKey()
		if err != nil {
			return err
		}
		if len(rest) != 1 {
			return Usagef("give the value of the parameter as JSON after its name")
		}
		p.Value = rest[0]
		created, err := c.PutParameter(p)
		if err != nil {
			return err
		}
		return c.done(append(ParameterColumns.Object(p), output.Member{Name: "created", Value: created}), "set parameter %q", p.Name)
	},
}

func (c *Call) PutParameter(p *adminv1.Parameter) (created bool, _ error) {
	ended := c.endedByParameter(p)
	r, err := c.parameters().PutParameter(c.Ctx, &adminv1.PutParameterRequest{Parameter: p})
	if err == nil {
		c.warnEnded("parameter", p.Name, ended)
	}
	c.WarnAll(r.GetWarnings())
	return r.GetCreated(), err
}

var parametersDelete = Verb{
	Use: "delete COMPONENT NAME", Aliases: []string{"rm", "clear"}, Short: "Delete a parameter",
	Example: "brokerctl parameters delete --global cluster_tags --yes",
	Args:    AtMost(2, "a component and a name"), Flags: globalFlag,
	Run: func(c *Call) error {
		p, _, err := c.parameterKey()
		if err != nil {
			return err
		}
		if err := c.confirm("Delete parameter %q", p.Name); err != nil {
			return err
		}
		if err := c.DeleteParameter(p); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "component", Value: p.Component}, {Name: "name", Value: p.Name}, {Name: "vhost", Value: p.Vhost}},
			"deleted parameter %q", p.Name)
	},
}

func (c *Call) DeleteParameter(p *adminv1.Parameter) error {
	_, err := c.parameters().DeleteParameter(c.Ctx, &adminv1.DeleteParameterRequest{Vhost: p.Vhost, Component: p.Component, Name: p.Name})
	return err
}
