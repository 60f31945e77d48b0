package rabbit

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

// erlangText matches a binary that is made from a string, and captures that string.
const erlangText = `(?:list_to_binary \(|<<) "((?:[^"\\]|\\.)*)" (?:\)|>>)`

var erlangEscapes = strings.NewReplacer(`\\`, `\`, `\"`, `"`)

// expressions are those that RabbitMQ's operator and Puppet's module evaluate. A space in a pattern
// stands for any spacing.
var expressions = []struct {
	pattern string
	value   func(c *ctl.Call, captured []string) (any, error)
}{
	{`rabbit_nodes : reached_target_cluster_size \( \)`, reachedSize},
	{`rabbit_access_control : check_user_pass_login \( ` + erlangText + ` , ` + erlangText + ` \)`, checkLogin},
	{`application : get_env \( rabbit , plugins_dir \)`, func(*ctl.Call, []string) (any, error) { return "undefined", nil }},
}

func eval(a *ctl.App) *cobra.Command {
	var value func(*ctl.Call, []string) (any, error)
	var captured []string
	cmd := command(a, ctl.Verb{Use: "eval EXPRESSION", Short: "only what RabbitMQ's operator and Puppet's module ask",
		Example: "brokerctl eval 'rabbit_nodes:reached_target_cluster_size().'",
		Args: func(_ *cobra.Command, args []string) error {
			for _, e := range expressions {
				pattern := regexp.MustCompile(strings.ReplaceAll(`^ `+e.pattern+` \. $`, " ", `\s*`))
				if found := pattern.FindStringSubmatch(strings.Join(args, " ")); found != nil {
					value, captured = e.value, found[1:]
					return nil
				}
			}
			return ctl.Usagef("eval is not done here: %s", noErlang)
		},
		Run: func(c *ctl.Call) error {
			v, err := value(c, captured)
			if err != nil {
				return err
			}
			return showValue(c, v)
		}})
	cmd.Hidden = true
	return cmd
}

func reachedSize(c *ctl.Call, _ []string) (any, error) {
	text, err := setting(c, "cluster.target_size")
	if err != nil {
		return nil, err
	}
	size, _ := strconv.ParseUint(text, 10, 64) // the node has checked it
	nodes, err := c.Members()
	return running(nodes) >= size, err
}

func checkLogin(c *ctl.Call, captured []string) (any, error) {
	user := erlangEscapes.Replace(captured[0])
	valid, err := c.CheckPassword(user, erlangEscapes.Replace(captured[1]))
	if valid {
		return fmt.Sprintf("{ok,{user,<<%q>>}}", user), err
	}
	return fmt.Sprintf(`{refused,<<%q>>,"user '~ts' - invalid credentials",[<<%[1]q>>]}`, user), err
}
