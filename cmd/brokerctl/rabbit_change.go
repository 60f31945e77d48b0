package main

import (
	"bufio"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitCommands are the names of rabbitmqctl that people script.
func (a *app) rabbitCommands() []*cobra.Command {
	return slices.Concat(a.rabbitLists(), a.rabbitStreamClients(), a.rabbitUsers(), a.rabbitVHosts(), a.rabbitLimits(),
		a.rabbitPoliciesCommands(), a.rabbitQueues(), a.rabbitQuorum(), a.rabbitStreams(), a.rabbitConnections(),
		a.rabbitNodes(), a.rabbitMaintenance(), a.rabbitAdjusting(), a.rabbitDiagnostics(),
		a.rabbitHealth(), a.rabbitChecks(), a.rabbitControl(), a.rabbitLinks(), rabbitReplaced())
}

// change builds a rabbitmqctl command with fixed arguments, which prints heading before it runs.
func (a *app) change(name, short, example, heading string, names []string, run func(*call) error, flags ...func(*pflag.FlagSet)) *cobra.Command {
	return a.rabbit(verb{use: strings.TrimSpace(name + " " + strings.Join(names, " ")), short: short, example: example, args: cobra.ArbitraryArgs,
		flags: func(fs *pflag.FlagSet) {
			for _, f := range flags {
				f(fs)
			}
		},
		run: func(c *call) error {
			if err := c.need(names...); err != nil {
				return err
			}
			shown := []any{}
			for _, arg := range c.args {
				shown = append(shown, arg)
			}
			if err := c.say(heading, shown[:strings.Count(heading, "%")]...); err != nil {
				return err
			}
			return run(c)
		}})
}

// withPassword adapts a command with the arguments USER [PASSWORD]. It prints heading, a format for
// the user's name, before it calls run.
func withPassword(heading string, run func(c *call, name, secret string) error) func(*call) error {
	return func(c *call) error {
		if n := len(c.args); n != 1 && n != 2 {
			return usagef("%s needs USER and a password, on standard input best", c.cmd.CommandPath())
		}
		secret, err := c.secretArgument(c.args[1:])
		if err != nil {
			return err
		}
		if err := c.say(heading, c.args[0]); err != nil {
			return err
		}
		return run(c, c.args[0], secret)
	}
}

// secretArgument returns the argument, or without one the first line of standard input.
func (c *call) secretArgument(args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if terminal(c.cmd.InOrStdin()) {
		return promptSecret(c.cmd, "Password: ")
	}
	line, err := bufio.NewReaderSize(c.cmd.InOrStdin(), maxSecret).ReadString('\n')
	if line == "" && err != nil {
		return "", usagef("%s reads the password from standard input, but there is nothing", c.cmd.CommandPath())
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// rabbitPassword returns nil for an empty password, which disables password logins.
func rabbitPassword(p string) *adminv1.Secret {
	if p == "" {
		return nil
	}
	return &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: p}}
}

func (a *app) rabbitUsers() []*cobra.Command {
	user := []string{"USER"}
	return []*cobra.Command{
		a.rabbit(verb{use: "add_user USER [PASSWORD]", short: "users create", example: "echo secret | brokerctl add_user fred", args: cobra.ArbitraryArgs,
			flags: func(fs *pflag.FlagSet) {
				fs.Bool("pre-hashed-password", false, "the password is what hash_password prints")
			},
			run: withPassword("Adding user \"%s\" ...", func(c *call, name, secret string) error {
				s := rabbitPassword(secret)
				if c.bool("pre-hashed-password") {
					s = &adminv1.Secret{Secret: &adminv1.Secret_PasswordHash{PasswordHash: secret}}
				}
				_, err := c.users().PutUser(c.ctx, &adminv1.PutUserRequest{Name: name, Secret: s, Mode: adminv1.PutMode_PUT_MODE_CREATE})
				if err != nil {
					return err
				}
				return c.say("Done. Don't forget to grant the user permissions to some virtual hosts! See '%s help set_permissions' to learn more.", c.cmd.Root().Name())
			})}),
		a.rabbit(verb{use: "change_password USER [PASSWORD]", short: "users set-password", example: "echo secret | brokerctl change_password app", args: cobra.ArbitraryArgs,
			run: withPassword("Changing password for user \"%s\" ...", func(c *call, name, secret string) error {
				s := rabbitPassword(secret)
				_, err := c.users().SetPassword(c.ctx, &adminv1.SetPasswordRequest{Name: name, Secret: s})
				return err
			})}),
		a.rabbit(verb{use: "authenticate_user USER [PASSWORD]", short: "users authenticate", example: "echo guest | brokerctl authenticate_user guest", args: cobra.ArbitraryArgs,
			run: withPassword("Authenticating user \"%s\" ...", func(c *call, name, secret string) error {
				valid, err := c.checkPassword(name, secret)
				if err == nil && !valid {
					return client.Problemf(client.ExitPermission, "failed to authenticate user \"%s\"", name)
				}
				if err != nil {
					return err
				}
				return c.tell("Success")
			})}),
		a.change("clear_password", "users set-password --no-password", "brokerctl clear_password app", "Clearing password for user \"%s\" ...", user,
			func(c *call) error {
				_, err := c.users().SetPassword(c.ctx, &adminv1.SetPasswordRequest{Name: c.args[0]})
				return err
			}),
		a.change("delete_user", "users delete", "brokerctl delete_user app", "Deleting user \"%s\" ...", user,
			func(c *call) error { return c.deleteUser(c.args[0]) }),
		a.rabbit(verb{use: "set_user_tags USER [TAG...]", short: "users set-tags", example: "brokerctl set_user_tags app monitoring", args: cobra.ArbitraryArgs,
			run: func(c *call) error {
				if len(c.args) == 0 {
					return usagef("%s needs USER [TAG...]", c.cmd.CommandPath())
				}
				if err := c.say("Setting tags for user \"%s\" to [%s] ...", c.args[0], strings.Join(c.args[1:], ", ")); err != nil {
					return err
				}
				return c.setTags(c.args[0], c.args[1:])
			}}),
		a.change("set_permissions", "permissions set", "brokerctl set_permissions -p / app '^app' '.*' '.*'", "Setting permissions for user \"%s\" ...",
			[]string{"USER", "CONFIGURE", "WRITE", "READ"}, func(c *call) error {
				return c.setPermission(&adminv1.Permission{User: c.args[0], Vhost: c.vhost, Configure: c.args[1], Write: c.args[2], Read: c.args[3]})
			}),
		a.change("set_permissions_globally", "permissions set, in every virtual host", "brokerctl set_permissions_globally app '^app' '.*' '.*'",
			"Setting permissions for user \"%s\" in all virtual hosts ...", []string{"USER", "CONFIGURE", "WRITE", "READ"}, func(c *call) error {
				_, err := c.vhostPages(&adminv1.ListVHostsRequest{}).each(func(v *adminv1.VHost) error {
					return c.setPermission(&adminv1.Permission{User: c.args[0], Vhost: v.GetName(), Configure: c.args[1], Write: c.args[2], Read: c.args[3]})
				})
				return err
			}),
		a.change("clear_permissions", "permissions clear", "brokerctl clear_permissions -p / app", "Clearing permissions for user \"%s\" ...", user,
			func(c *call) error { return c.clearPermission(c.args[0]) }),
		a.change("set_topic_permissions", "permissions topic set", "brokerctl set_topic_permissions app events '^app' '.*'",
			"Setting topic permissions for user \"%s\" on exchange \"%s\" ...", []string{"USER", "EXCHANGE", "WRITE", "READ"}, func(c *call) error {
				return c.setTopicPermission(&adminv1.TopicPermission{User: c.args[0], Vhost: c.vhost, Exchange: c.args[1], Write: c.args[2], Read: c.args[3]})
			}),
		a.rabbit(verb{use: "clear_topic_permissions USER [EXCHANGE]", short: "permissions topic clear", example: "brokerctl clear_topic_permissions app", args: cobra.ArbitraryArgs,
			run: func(c *call) error {
				if n := len(c.args); n != 1 && n != 2 {
					return usagef("%s needs USER [EXCHANGE]", c.cmd.CommandPath())
				}
				if err := c.say("Clearing topic permissions for user \"%s\" in vhost \"%s\" ...", c.args[0], c.vhost); err != nil {
					return err
				}
				return c.clearTopicPermission(c.args[0], strings.Join(c.args[1:], ""))
			}}),
	}
}

func (a *app) rabbitVHosts() []*cobra.Command {
	vhost := []string{"VHOST"}
	tracing := func(on bool) func(*call) error {
		return func(c *call) error {
			if err := c.updateVHost(c.vhost, func(v *adminv1.VHost) { v.Tracing = on }); err != nil {
				return err
			}
			return c.say("Trace %s for vhost %s", map[bool]string{true: "enabled", false: "disabled"}[on], c.vhost)
		}
	}
	metadata := func(fs *pflag.FlagSet) {
		fs.StringP("description", "d", "", "what it is for")
		fs.StringSlice("tags", nil, "words to sort virtual hosts by (a,b,c)")
		fs.String("default-queue-type", "", "type of queues that are declared without one")
	}
	protection := func(on bool) func(*call) error {
		return func(c *call) error {
			return c.updateVHost(c.args[0], func(v *adminv1.VHost) { v.Protected = on })
		}
	}
	return []*cobra.Command{
		a.change("add_vhost", "vhosts create", "brokerctl add_vhost staging --description tests", "Adding vhost \"%s\" ...", vhost, func(c *call) error {
			v := &adminv1.VHost{Name: c.args[0]}
			c.changeVHost(v)
			err := c.putVHost(v, adminv1.PutMode_PUT_MODE_CREATE)
			if c.tool != "" && status.Code(err) == codes.AlreadyExists {
				return nil // as rabbitmqctl, whose callers count on it
			}
			return err
		}, metadata),
		a.change("update_vhost_metadata", "vhosts set", "brokerctl update_vhost_metadata old --description archive", "Updating metadata of vhost \"%s\" ...", vhost,
			func(c *call) error {
				return c.updateVHost(c.args[0], func(v *adminv1.VHost) {
					c.changeVHost(v)
					override(c, &v.Protected, "protected-from-deletion", c.bool)
				})
			}, metadata, func(fs *pflag.FlagSet) { fs.Bool("protected-from-deletion", false, "refuse to delete it") }),
		a.change("delete_vhost", "vhosts delete", "brokerctl delete_vhost old", "Deleting vhost \"%s\" ...", vhost,
			func(c *call) error { return c.deleteVHost(c.args[0]) }),
		a.rabbit(verb{use: "set_vhost_tags VHOST [TAG...]", short: "vhosts set --tags", example: "brokerctl set_vhost_tags old qa project-a", args: cobra.ArbitraryArgs,
			run: func(c *call) error {
				if len(c.args) == 0 {
					return usagef("%s needs VHOST [TAG...]", c.cmd.CommandPath())
				}
				if err := c.say("Setting tags for virtual host \"%s\" to [%s] ...", c.args[0], strings.Join(c.args[1:], ", ")); err != nil {
					return err
				}
				return c.updateVHost(c.args[0], func(v *adminv1.VHost) { v.Tags = c.args[1:] })
			}}),
		a.change("trace_on", "vhosts set --tracing", "brokerctl trace_on -p /", "Starting tracing ...", nil, tracing(true)),
		a.change("trace_off", "vhosts set --tracing=false", "brokerctl trace_off -p /", "Stopping tracing ...", nil, tracing(false)),
		a.change("enable_vhost_deletion_protection", "vhosts set --protected", "brokerctl enable_vhost_deletion_protection old", "Protecting vhost \"%s\" ...", vhost, protection(true)),
		a.change("disable_vhost_deletion_protection", "vhosts set --protected=false", "brokerctl disable_vhost_deletion_protection old", "No longer protecting vhost \"%s\" ...", vhost, protection(false)),
	}
}

func (a *app) rabbitPoliciesCommands() []*cobra.Command {
	set := func(operator bool) func(*call) error {
		return func(c *call) error {
			priority, _ := c.cmd.Flags().GetInt32("priority")
			_, err := c.putPolicy(&adminv1.Policy{Vhost: c.vhost, Name: c.args[0], Operator: operator, Pattern: c.args[1], Definition: c.args[2],
				ApplyTo: c.text("apply-to"), Priority: priority})
			return err
		}
	}
	flags := func(fs *pflag.FlagSet) {
		fs.Int32("priority", 0, "the greatest of those that match counts")
		fs.String("apply-to", "all", "all, queues, classic_queues, quorum_queues, streams or exchanges")
	}
	definition := []string{"NAME", "PATTERN", "DEFINITION"}
	return []*cobra.Command{
		a.change("set_policy", "policies set", "brokerctl set_policy --apply-to queues limits '^orders' '{\"max-length\": 1000}'",
			"Setting policy \"%s\" for pattern \"%s\" to \"%s\" ...", definition, set(false), flags),
		a.change("clear_policy", "policies delete", "brokerctl clear_policy limits", "Clearing policy \"%s\" ...", []string{"NAME"},
			func(c *call) error { return c.deletePolicy(c.args[0], false) }),
		a.change("set_operator_policy", "policies set --operator", "brokerctl set_operator_policy --apply-to queues cap '.*' '{\"max-length\": 1000000}'",
			"Setting operator policy override \"%s\" for pattern \"%s\" to \"%s\" ...", definition, set(true), flags),
		a.change("clear_operator_policy", "policies delete --operator", "brokerctl clear_operator_policy cap", "Clearing operator policy \"%s\" ...", []string{"NAME"},
			func(c *call) error { return c.deletePolicy(c.args[0], true) }),
		a.change("set_parameter", "parameters set", "brokerctl set_parameter vhost-limits limits '{\"max-queues\": 5000}'", "Setting runtime parameter of component \"%s\": \"%s\" ...", []string{"COMPONENT", "NAME", "VALUE"},
			func(c *call) error {
				_, err := c.putParameter(&adminv1.Parameter{Vhost: c.vhost, Component: c.args[0], Name: c.args[1], Value: c.args[2]})
				return err
			}),
		a.change("clear_parameter", "parameters delete", "brokerctl clear_parameter vhost-limits limits", "Clearing runtime parameter of component \"%s\": \"%s\" ...", []string{"COMPONENT", "NAME"},
			func(c *call) error {
				return c.deleteParameter(&adminv1.Parameter{Vhost: c.vhost, Component: c.args[0], Name: c.args[1]})
			}),
		a.change("set_global_parameter", "parameters set --global", "brokerctl set_global_parameter cluster_tags '{\"region\": \"eu\"}'",
			"Setting global runtime parameter \"%s\" to \"%s\" ...", []string{"NAME", "VALUE"}, func(c *call) error {
				_, err := c.putParameter(&adminv1.Parameter{Name: c.args[0], Value: c.args[1]})
				return err
			}),
		a.change("set_cluster_name", "parameters set --global cluster_name", "brokerctl set_cluster_name shop", "Setting cluster name to %s ...",
			[]string{"NAME"}, func(c *call) error {
				name, err := json.Marshal(c.args[0])
				if err != nil {
					return err
				}
				_, err = c.putParameter(&adminv1.Parameter{Name: "cluster_name", Value: string(name)})
				return err
			}),
		a.change("clear_global_parameter", "parameters delete --global", "brokerctl clear_global_parameter cluster_tags",
			"Clearing global runtime parameter \"%s\" ...", []string{"NAME"}, func(c *call) error {
				return c.deleteParameter(&adminv1.Parameter{Name: c.args[0]})
			}),
	}
}

func (a *app) rabbitQueues() []*cobra.Command {
	queue := []string{"QUEUE"}
	return []*cobra.Command{
		a.change("purge_queue", "queues purge", "brokerctl purge_queue orders", "Purging queue \"%s\" ...", queue, func(c *call) error {
			_, err := c.purgeQueue(c.args[0])
			return err
		}),
		a.change("delete_queue", "queues delete", "brokerctl delete_queue orders --if-empty", "Deleting queue \"%s\" ...", queue, func(c *call) error {
			messages, err := c.deleteQueue(c.args[0], c.bool("if-unused"), c.bool("if-empty"))
			if err != nil {
				return err
			}
			return c.say("Queue was successfully deleted with %d ready messages", messages)
		}, func(fs *pflag.FlagSet) {
			fs.BoolP("if-empty", "e", false, "only if it holds no ready messages")
			fs.BoolP("if-unused", "u", false, "only if it has no consumers")
		}, ignoredSwitches("force")),
		a.rabbit(verb{use: "export_definitions [FILE]", short: "definitions export", args: atMost(1, "one file"), example: "brokerctl export_definitions definitions.json",
			run: func(c *call) error {
				data, err := c.exportDefinitions("")
				if err != nil {
					return err
				}
				if c.arg(0, "-") == "-" {
					_, err := c.out.Write(data)
					return writeProblem(err)
				}
				if err := c.say("Exporting definitions in JSON to a file at \"%s\" ...", c.args[0]); err != nil {
					return err
				}
				return client.WriteFile(c.args[0], data)
			}}),
		a.rabbit(verb{use: "import_definitions [FILE]", short: "definitions import", args: atMost(1, "one file"), example: "brokerctl import_definitions definitions.json",
			flags: ignoredSwitches("skip-if-unchanged"), // imports always do
			run: func(c *call) error {
				file := c.arg(0, "-")
				data, err := c.readFile(file, maxDefinitions)
				if err != nil {
					return err
				}
				if err := c.say("Importing definitions in JSON from %s ...", shownPath(file)); err != nil {
					return err
				}
				plan, err := c.importDefinitions(shownPath(file), data)
				if err != nil {
					return err
				}
				c.warnAll(plan.GetWarnings())
				return c.say("Successfully imported the definitions")
			}}),
	}
}

func (a *app) rabbitConnections() []*cobra.Command {
	closeMany := func(c *call, r *adminv1.CloseConnectionsRequest) error {
		closed, err := c.closeConnections(r)
		if err != nil {
			return err
		}
		return c.say("Closed %d connections", closed)
	}
	return []*cobra.Command{
		a.change("close_connection", "connections close", "brokerctl close_connection CONNECTION maintenance", "Closing connection %s, reason: %s...",
			[]string{"CONNECTION", "REASON"}, func(c *call) error { return c.closeConnection(c.args[0], c.args[1]) }),
		a.change("close_all_connections", "connections close --vhost or --all", "brokerctl close_all_connections --global maintenance", "Closing all connections, reason: %s...",
			[]string{"REASON"}, func(c *call) error {
				if c.bool("global") {
					return closeMany(c, &adminv1.CloseConnectionsRequest{All: true, Reason: c.args[0]})
				}
				return closeMany(c, &adminv1.CloseConnectionsRequest{Vhost: c.vhost, Reason: c.args[0]})
			}, func(fs *pflag.FlagSet) { fs.Bool("global", false, "those of all virtual hosts") }),
		a.change("close_all_user_connections", "connections close --of-user", "brokerctl close_all_user_connections app maintenance",
			"Closing connections of user \"%s\", reason: %s...", []string{"USER", "REASON"}, func(c *call) error {
				return closeMany(c, &adminv1.CloseConnectionsRequest{User: c.args[0], Reason: c.args[1]})
			}),
	}
}

// forPeople prints a table where rabbitmqctl has a form of its own.
func (c *call) forPeople() {
	if c.format == output.TSV {
		c.format = output.Table
	}
}
