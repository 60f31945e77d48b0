package rabbit

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitLimits replace a virtual host's limits as a whole, and a user's one by one.
func rabbitLimits(a *ctl.App) []*cobra.Command {
	return []*cobra.Command{
		command(a, ctl.Verb{Use: "list_vhost_limits", Short: "limits list vhost", Example: "brokerctl list_vhost_limits -p /\nbrokerctl list_vhost_limits --global",
			Flags: func(fs *pflag.FlagSet) { fs.Bool("global", false, "those of all virtual hosts") },
			Run: func(c *ctl.Call) error {
				owner := c.VHost
				if c.Bool("global") || ownRows(c) && !c.Changed("vhost") {
					owner = ""
				}
				return listLimits(c, ctl.KindVHost, owner, c.VHostLimitPages(owner))
			}}),
		command(a, ctl.Verb{Use: "list_user_limits", Short: "limits list user", Example: "brokerctl list_user_limits --user app\nbrokerctl list_user_limits --global",
			Flags: func(fs *pflag.FlagSet) {
				fs.Bool("global", false, "those of all users")
				fs.String("of-user", "", "only those of this user, as --user where that is not the one to log in as")
			},
			Run: func(c *ctl.Call) error {
				owner := c.Text("of-user")
				if owner == "" && (c.Tool != "" || c.Target.Local()) {
					owner = c.Text("user")
				}
				switch {
				case c.Bool("global"):
					owner = ""
				case owner == "" && !ownRows(c):
					owner = "guest"
				}
				return listLimits(c, ctl.KindUser, owner, c.UserLimitPages(owner))
			}}),
		change(a, "set_vhost_limits", "limits set vhost", "brokerctl set_vhost_limits -p / '{\"max-queues\": 10000}'", "Setting vhost limits ...",
			[]string{"DEFINITION"}, func(c *ctl.Call) error {
				if _, err := parseLimits(c.Args[0]); err != nil {
					return err
				}
				_, err := c.PutParameter(&adminv1.Parameter{Vhost: c.VHost, Component: "vhost-limits", Name: "limits", Value: c.Args[0]})
				return err
			}),
		change(a, "clear_vhost_limits", "limits clear vhost", "brokerctl clear_vhost_limits -p /", "Clearing vhost limits ...", nil,
			func(c *ctl.Call) error { return c.ClearLimits(ctl.KindVHost, c.VHost) }),
		change(a, "set_user_limits", "limits set user", "brokerctl set_user_limits app '{\"max-channels\": 100}'", "Setting user limits for user \"%s\" ...",
			[]string{"USER", "DEFINITION"}, func(c *ctl.Call) error {
				limits, err := parseLimits(c.Args[1])
				if err != nil {
					return err
				}
				return c.StoreUserLimits(c.Args[0], limits)
			}),
		change(a, "clear_user_limits", "limits clear user, or one limit", "brokerctl clear_user_limits app all", "Clearing limits for user \"%s\" ...",
			[]string{"USER", "LIMIT"}, func(c *ctl.Call) error {
				if c.Args[1] == "all" {
					return c.ClearLimits(ctl.KindUser, c.Args[0])
				}
				return c.SetLimits(ctl.KindUser, c.Args[0], map[string]int64{c.Args[1]: -1})
			}),
	}
}

// ownRows reports whether brokerctl's own format, with a row for each limit, is requested.
func ownRows(c *ctl.Call) bool { return c.Changed("output") || len(c.Columns) > 0 }

// owned are the limits of a virtual host or user.
type owned struct {
	name   string
	limits output.Object
}

// listLimits prints the limits of owner as a JSON object, or a line for each owner if it is "".
func listLimits(c *ctl.Call, kind, owner string, rows ctl.Fetcher[ctl.Limit]) error {
	if ownRows(c) {
		return rabbitList(c, ctl.LimitColumns, []string{"name", "limit", "value"}, rows, "")
	}
	var list []owned
	unreachable, err := rows.Each(func(l ctl.Limit) error {
		if len(list) == 0 || list[len(list)-1].name != l.Name {
			list = append(list, owned{name: l.Name})
		}
		last := &list[len(list)-1]
		last.limits = append(last.limits, output.Member{Name: l.Limit, Value: l.Value})
		return nil
	})
	if err != nil {
		return err
	}
	c.WarnUnreachable(unreachable)
	if owner == "" {
		columns := output.Columns[owned]{{Name: kind, Get: func(o owned) any { return o.name }},
			{Name: "limits", Get: func(o owned) any { return output.Text(o.limits) }}}
		return rabbitList(c, columns, columns.Names(), ctl.OnePage(list), "Listing limits for all %ss ...", kind)
	}
	if err := say(c, "Listing limits for %s \"%s\" ...", kind, owner); err != nil {
		return err
	}
	text := map[string]string{ctl.KindUser: "{}"}[kind] // without limits, a virtual host prints ""
	if len(list) > 0 {
		text = output.Text(list[0].limits)
	}
	if c.Format == output.JSON {
		o := output.Object{{Name: "message", Value: text}}
		if kind == ctl.KindVHost {
			o = output.Object{{Name: "result", Value: "ok"}, {Name: "value", Value: text}, {Name: "node", Value: nodeName(c)}}
		}
		return c.Show(o)
	}
	return c.Println(text)
}

// parseLimits reads the JSON object of set_vhost_limits and set_user_limits.
func parseLimits(definition string) (map[string]int64, error) {
	t, err := client.ParseTable([]byte(definition))
	if err != nil {
		return nil, client.Problemf(client.ExitData, "the limits %w", err)
	}
	limits := make(map[string]int64, len(t))
	for name, v := range t {
		if _, ok := v.GetKind().(*adminv1.Value_IntValue); !ok {
			return nil, client.Problemf(client.ExitData, "the limit %s is not a whole number", name)
		}
		limits[name] = v.GetIntValue()
	}
	return limits, nil
}
