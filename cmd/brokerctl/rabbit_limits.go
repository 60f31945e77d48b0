package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitLimits replace a virtual host's limits as a whole, and a user's one by one.
func (a *app) rabbitLimits() []*cobra.Command {
	return []*cobra.Command{
		a.rabbit(verb{use: "list_vhost_limits", short: "limits list vhost", example: "brokerctl list_vhost_limits -p /\nbrokerctl list_vhost_limits --global",
			flags: func(fs *pflag.FlagSet) { fs.Bool("global", false, "those of all virtual hosts") },
			run: func(c *call) error {
				owner := c.vhost
				if c.bool("global") || c.ownRows() && !c.changed("vhost") {
					owner = ""
				}
				return c.listLimits(kindVHost, owner, c.vhostLimitPages(owner))
			}}),
		a.rabbit(verb{use: "list_user_limits", short: "limits list user", example: "brokerctl list_user_limits --user app\nbrokerctl list_user_limits --global",
			flags: func(fs *pflag.FlagSet) {
				fs.Bool("global", false, "those of all users")
				fs.String("of-user", "", "only those of this user, as --user where that is not the one to log in as")
			},
			run: func(c *call) error {
				owner := c.text("of-user")
				if owner == "" && (c.tool != "" || c.target.Local()) {
					owner = c.text("user")
				}
				switch {
				case c.bool("global"):
					owner = ""
				case owner == "" && !c.ownRows():
					owner = "guest"
				}
				return c.listLimits(kindUser, owner, c.userLimitPages(owner))
			}}),
		a.change("set_vhost_limits", "limits set vhost", "brokerctl set_vhost_limits -p / '{\"max-queues\": 10000}'", "Setting vhost limits ...",
			[]string{"DEFINITION"}, func(c *call) error {
				if _, err := parseLimits(c.args[0]); err != nil {
					return err
				}
				_, err := c.putParameter(&adminv1.Parameter{Vhost: c.vhost, Component: "vhost-limits", Name: "limits", Value: c.args[0]})
				return err
			}),
		a.change("clear_vhost_limits", "limits clear vhost", "brokerctl clear_vhost_limits -p /", "Clearing vhost limits ...", nil,
			func(c *call) error { return c.clearLimits(kindVHost, c.vhost) }),
		a.change("set_user_limits", "limits set user", "brokerctl set_user_limits app '{\"max-channels\": 100}'", "Setting user limits for user \"%s\" ...",
			[]string{"USER", "DEFINITION"}, func(c *call) error {
				limits, err := parseLimits(c.args[1])
				if err != nil {
					return err
				}
				return c.setLimits(kindUser, c.args[0], limits)
			}),
		a.change("clear_user_limits", "limits clear user, or one limit", "brokerctl clear_user_limits app all", "Clearing limits for user \"%s\" ...",
			[]string{"USER", "LIMIT"}, func(c *call) error {
				if c.args[1] == "all" {
					return c.clearLimits(kindUser, c.args[0])
				}
				return c.setLimits(kindUser, c.args[0], map[string]int64{c.args[1]: -1})
			}),
	}
}

// ownRows reports whether brokerctl's own format, with a row for each limit, is requested.
func (c *call) ownRows() bool { return c.changed("output") || len(c.columns) > 0 }

// owned are the limits of a virtual host or user.
type owned struct {
	name   string
	limits output.Object
}

// listLimits prints the limits of owner as a JSON object, or a line for each owner if it is "".
func (c *call) listLimits(kind, owner string, rows fetcher[limit]) error {
	if c.ownRows() {
		return rabbitList(c, limitColumns, []string{"name", "limit", "value"}, rows, "")
	}
	var list []owned
	unreachable, err := rows.each(func(l limit) error {
		if len(list) == 0 || list[len(list)-1].name != l.name {
			list = append(list, owned{name: l.name})
		}
		last := &list[len(list)-1]
		last.limits = append(last.limits, output.Member{Name: l.limit, Value: l.value})
		return nil
	})
	if err != nil {
		return err
	}
	c.warnUnreachable(unreachable)
	if owner == "" {
		columns := output.Columns[owned]{{Name: kind, Get: func(o owned) any { return o.name }},
			{Name: "limits", Get: func(o owned) any { return output.Text(o.limits) }}}
		return rabbitList(c, columns, columns.Names(), onePage(list), "Listing limits for all %ss ...", kind)
	}
	if err := c.say("Listing limits for %s \"%s\" ...", kind, owner); err != nil {
		return err
	}
	text := map[string]string{kindUser: "{}"}[kind] // without limits, a virtual host prints ""
	if len(list) > 0 {
		text = output.Text(list[0].limits)
	}
	if c.format == output.JSON {
		o := output.Object{{Name: "message", Value: text}}
		if kind == kindVHost {
			o = output.Object{{Name: "result", Value: "ok"}, {Name: "value", Value: text}}
		}
		return c.show(o)
	}
	return c.println(text)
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
