package rabbit

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node/config/rabbit"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// plugin is the state of a plugin whose features are built in.
type plugin struct {
	name, version            string
	listed, enabled, running bool
}

// state returns RabbitMQ's word and letter for p.
func (p plugin) state() (word, letter string) {
	switch {
	case p.listed:
		return "enabled", "E"
	case p.enabled:
		return "implicit", "e"
	}
	return "not_enabled", " "
}

var pluginColumns = output.Columns[plugin]{
	{Name: "name", Get: func(p plugin) any { return p.name }},
	{Name: "version", Get: func(p plugin) any { return p.version }},
	{Name: "enabled", Get: func(p plugin) any { word, _ := p.state(); return word }},
	{Name: "running", Get: func(p plugin) any { return p.running }},
}

// pluginStates combines the list of enabled plugins with the node's listeners. Outside the image
// there is no list, and only a protocol without a listener is disabled.
func pluginStates(c *ctl.Call) (list []plugin, err error) {
	listed := rabbit.BuiltIn
	if rabbit.InImage() {
		if listed, err = rabbit.ListedPlugins(rabbit.Local()); err != nil {
			return nil, client.FileProblem(err)
		}
	}
	var status *adminv1.GetNodeStatusResponse
	version := Version
	up := withNode(c, func(c *ctl.Call) (err error) {
		if status, err = c.NodeStatus(c.Node); err == nil {
			version = versionOf(c)
		}
		return err
	}) == nil
	for _, name := range slices.Sorted(slices.Values(rabbit.BuiltIn)) {
		section := strings.TrimPrefix(name, "rabbitmq_")
		closed := lacksListener(name, status)
		p := plugin{name: name, version: version}
		if rabbit.InImage() || !up || !closed {
			p.listed, p.enabled = slices.Contains(listed, name), rabbit.Enabled(listed, name)
		}
		p.running = up && !closed && (p.enabled || slices.Contains(ports.Sections(), section))
		list = append(list, p)
	}
	return list, nil
}

// lacksListener reports whether a plugin stands for a protocol on which the node does not listen.
func lacksListener(plugin string, status *adminv1.GetNodeStatusResponse) bool {
	section := strings.TrimPrefix(plugin, "rabbitmq_")
	return slices.Contains(ports.Sections(), section) && !slices.ContainsFunc(status.GetListeners(), func(l *adminv1.Listener) bool {
		k, _ := ports.Named(l.GetProtocol())
		return k.Section == section || k.Protocol() == section
	})
}

func listPlugins(c *ctl.Call) error {
	pattern, err := regexp.Compile(c.Arg(0, ""))
	if err != nil {
		return ctl.UsageError(err)
	}
	found, err := pluginStates(c)
	if err != nil {
		return err
	}
	status := "node_down"
	if slices.ContainsFunc(found, func(p plugin) bool { return p.running }) {
		status = "running"
	}
	found = slices.DeleteFunc(found, func(p plugin) bool {
		return !pattern.MatchString(p.name) || c.Bool("implicitly-enabled") && !p.enabled || c.Bool("enabled") && !c.Bool("implicitly-enabled") && !p.listed
	})
	asObject := c.Text("formatter") == "json"
	if asObject && status == "running" {
		err := withNode(c, func(c *ctl.Call) error {
			old, err := c.Like04() // its scripts expect a list
			asObject = !old
			return err
		})
		if err != nil {
			return err
		}
	}
	switch {
	case asObject:
		return c.Show(output.Object{{Name: "status", Value: status}, {Name: "format", Value: "normal"}, {Name: "plugins", Value: pluginColumns.Objects(found)}})
	case c.Bool("minimal"):
		c.NoHeaders, c.Columns, c.Args = true, []string{"name"}, nil
	case c.Format == output.TSV:
		for _, p := range found {
			_, marks := p.state()
			if p.running {
				marks += "*"
			}
			if err := c.Println(fmt.Sprintf("[%-2s] %s %s", marks, p.name, p.version)); err != nil {
				return err
			}
		}
		return nil
	}
	return ctl.List(c, pluginColumns, ctl.OnePage(found))
}

// checkPlugins fails unless all named plugins are enabled.
func checkPlugins(c *ctl.Call) error {
	states, err := pluginStates(c)
	if err != nil {
		return err
	}
	for _, name := range c.Args {
		if i := slices.IndexFunc(states, func(p plugin) bool { return p.name == name }); i < 0 {
			return missingPlugin(name)
		} else if !states[i].enabled {
			return client.Problemf(client.ExitUnavailable, "%s is not enabled", name)
		}
	}
	return say(c, "Enabled: %s", strings.Join(c.Args, " "))
}
