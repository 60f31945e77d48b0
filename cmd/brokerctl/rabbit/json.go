package rabbit

import (
	"encoding/json"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitJSON reports whether the result must have the shape that RabbitMQ's tools give it, where
// brokerctl has another.
func rabbitJSON(c *ctl.Call) bool { return c.Tool != "" && c.Format == output.JSON }

// showReshaped prints a list, or with rabbitJSON the object that RabbitMQ's tools have for it. Scripts
// for 0.4.0 expect the list there too.
func showReshaped[T any](c *ctl.Call, columns output.Columns[T], rows []T, showObject func() error) error {
	if rabbitJSON(c) {
		old, err := c.Like04()
		if err != nil {
			return err
		}
		if !old {
			return showObject()
		}
	}
	return rabbitList(c, columns, columns.Names(), ctl.OnePage(rows), "")
}

// nodeName returns RabbitMQ's name for the node that the command is about, or "" if none answers.
func nodeName(c *ctl.Call) string {
	if c.Node != "" {
		return ctl.RabbitNodeName(c.Node)
	}
	nodes, _ := c.Members() // the command itself reports the error
	if i := slices.IndexFunc(nodes, (*adminv1.Node).GetAsked); i >= 0 {
		return ctl.RabbitNodeName(nodes[i].GetName())
	}
	return ""
}

func success(node string, more ...output.Member) output.Object {
	return append(output.Object{{Name: "result", Value: "ok"}, {Name: "node", Value: node}}, more...)
}

// showResult prints the JSON of a successful command, with one further field.
func showResult(c *ctl.Call, name string, value any) error {
	return c.Show(success(nodeName(c), output.Member{Name: name, Value: value}))
}

// showValue prints a result that is a single value.
func showValue(c *ctl.Call, value any) error {
	if c.Text("formatter") == "json" {
		return showResult(c, "value", value)
	}
	return c.Println(output.Text(value))
}

// watchedWriter notes whether it was used.
type watchedWriter struct {
	io.Writer
	used bool
}

func (w *watchedWriter) Write(b []byte) (int, error) {
	w.used = w.used || len(b) > 0
	return w.Writer.Write(b)
}

// answered runs a command, and with --formatter json reports its success if it has printed nothing.
func answered(c *ctl.Call, node func(*ctl.Call) string, run func(*ctl.Call) error) error {
	if c.Text("formatter") != "json" {
		return run(c)
	}
	out, result := &watchedWriter{Writer: c.Out}, success(node(c)) // the command may end the node
	c.Out = out
	if err := run(c); err != nil || out.used {
		return err
	}
	return c.Show(result)
}

// asksForJSON is for commands that do not parse their flags.
func asksForJSON(args []string) bool {
	return strings.Contains(strings.Join(args, "=")+"=", "--formatter=json=")
}

// ReportInJSON prints the error of a command with --formatter json, and reports whether it has.
func ReportInJSON(cmd *cobra.Command, err error) bool {
	format, _ := cmd.Flags().GetString("formatter")
	return format == "json" && json.NewEncoder(cmd.ErrOrStderr()).Encode(map[string]string{"result": "error", "message": err.Error()}) == nil
}
