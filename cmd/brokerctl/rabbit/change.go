package rabbit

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
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Commands are the names of rabbitmqctl that people script.
func Commands(a *ctl.App) []*cobra.Command {
	return slices.Concat(rabbitLists(a), rabbitStreamClients(a), rabbitUsers(a), rabbitVHosts(a), rabbitLimits(a),
		rabbitPoliciesCommands(a), rabbitQueues(a), rabbitQuorum(a), rabbitStreams(a), rabbitConnections(a),
		rabbitNodes(a), rabbitMaintenance(a), rabbitAdjusting(a), rabbitDiagnostics(a),
		rabbitHealth(a), rabbitChecks(a), rabbitControl(a), rabbitLinks(a), rabbitReplaced())
}

// change builds a rabbitmqctl command with fixed arguments, which prints heading before it runs.
func change(a *ctl.App, name, short, example, heading string, names []string, run func(*ctl.Call) error, flags ...func(*pflag.FlagSet)) *cobra.Command {
	return command(a, ctl.Verb{Use: strings.TrimSpace(name + " " + strings.Join(names, " ")), Short: short, Example: example, Args: cobra.ArbitraryArgs,
		Flags: func(fs *pflag.FlagSet) {
			for _, f := range flags {
				f(fs)
			}
		},
		Run: func(c *ctl.Call) error {
			if err := c.Need(names...); err != nil {
				return err
			}
			shown := []any{}
			for _, arg := range c.Args {
				shown = append(shown, arg)
			}
			if err := say(c, heading, shown[:strings.Count(heading, "%")]...); err != nil {
				return err
			}
			return run(c)
		}})
}

// unlessGone drops the error of a deletion that RabbitMQ's tool repeats without complaint.
func unlessGone(c *ctl.Call, err error) error {
	if status.Code(err) != codes.NotFound || !answersLikeRabbitMQ(c) {
		return err
	}
	c.Warn("%s", status.Convert(err).Message())
	return nil
}

// withPassword adapts a command with the arguments USER [PASSWORD]. It prints heading, a format for
// the user's name, before it calls run.
func withPassword(heading string, run func(c *ctl.Call, name, secret string) error) func(*ctl.Call) error {
	return func(c *ctl.Call) error {
		if n := len(c.Args); n != 1 && n != 2 {
			return ctl.Usagef("%s needs USER and a password, on standard input best", c.Cmd.CommandPath())
		}
		secret, err := secretArgument(c, c.Args[1:])
		if err != nil {
			return err
		}
		if err := say(c, heading, c.Args[0]); err != nil {
			return err
		}
		return run(c, c.Args[0], secret)
	}
}

// secretArgument returns the argument, or without one the first line of standard input.
func secretArgument(c *ctl.Call, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if ctl.Terminal(c.Cmd.InOrStdin()) {
		return ctl.PromptSecret(c.Cmd, "Password: ")
	}
	line, err := bufio.NewReaderSize(c.Cmd.InOrStdin(), ctl.MaxSecret).ReadString('\n')
	if line == "" && err != nil {
		return "", ctl.Usagef("%s reads the password from standard input, but there is nothing", c.Cmd.CommandPath())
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

func rabbitUsers(a *ctl.App) []*cobra.Command {
	user := []string{"USER"}
	return []*cobra.Command{
		command(a, ctl.Verb{Use: "add_user USER [PASSWORD]", Short: "users create", Example: "echo secret | brokerctl add_user fred", Args: cobra.ArbitraryArgs,
			Flags: func(fs *pflag.FlagSet) {
				fs.Bool("pre-hashed-password", false, "the password is what hash_password prints")
			},
			Run: withPassword("Adding user \"%s\" ...", func(c *ctl.Call, name, secret string) error {
				s := rabbitPassword(secret)
				if c.Bool("pre-hashed-password") {
					s = &adminv1.Secret{Secret: &adminv1.Secret_PasswordHash{PasswordHash: secret}}
				}
				_, err := c.Users().PutUser(c.Ctx, &adminv1.PutUserRequest{Name: name, Secret: s, Mode: adminv1.PutMode_PUT_MODE_CREATE})
				if err != nil {
					return err
				}
				return say(c, "Done. Don't forget to grant the user permissions to some virtual hosts! See '%s help set_permissions' to learn more.", c.Cmd.Root().Name())
			})}),
		command(a, ctl.Verb{Use: "change_password USER [PASSWORD]", Short: "users set-password", Example: "echo secret | brokerctl change_password app", Args: cobra.ArbitraryArgs,
			Run: withPassword("Changing password for user \"%s\" ...", func(c *ctl.Call, name, secret string) error {
				s := rabbitPassword(secret)
				_, err := c.Users().SetPassword(c.Ctx, &adminv1.SetPasswordRequest{Name: name, Secret: s})
				return err
			})}),
		command(a, ctl.Verb{Use: "authenticate_user USER [PASSWORD]", Short: "users authenticate", Example: "echo guest | brokerctl authenticate_user guest", Args: cobra.ArbitraryArgs,
			Run: withPassword("Authenticating user \"%s\" ...", func(c *ctl.Call, name, secret string) error {
				valid, err := c.CheckPassword(name, secret)
				if err == nil && !valid {
					return client.Problemf(client.ExitPermission, "failed to authenticate user \"%s\"", name)
				}
				if err != nil {
					return err
				}
				return tell(c, "Success")
			})}),
		change(a, "clear_password", "users set-password --no-password", "brokerctl clear_password app", "Clearing password for user \"%s\" ...", user,
			func(c *ctl.Call) error {
				_, err := c.Users().SetPassword(c.Ctx, &adminv1.SetPasswordRequest{Name: c.Args[0]})
				return err
			}),
		change(a, "delete_user", "users delete", "brokerctl delete_user app", "Deleting user \"%s\" ...", user,
			func(c *ctl.Call) error { return unlessGone(c, c.DeleteUser(c.Args[0])) }),
		command(a, ctl.Verb{Use: "set_user_tags USER [TAG...]", Short: "users set-tags", Example: "brokerctl set_user_tags app monitoring", Args: cobra.ArbitraryArgs,
			Run: func(c *ctl.Call) error {
				if len(c.Args) == 0 {
					return ctl.Usagef("%s needs USER [TAG...]", c.Cmd.CommandPath())
				}
				if err := say(c, "Setting tags for user \"%s\" to [%s] ...", c.Args[0], strings.Join(c.Args[1:], ", ")); err != nil {
					return err
				}
				return c.SetTags(c.Args[0], c.Args[1:])
			}}),
		change(a, "set_permissions", "permissions set", "brokerctl set_permissions -p / app '^app' '.*' '.*'", "Setting permissions for user \"%s\" ...",
			[]string{"USER", "CONFIGURE", "WRITE", "READ"}, func(c *ctl.Call) error {
				return c.SetPermission(&adminv1.Permission{User: c.Args[0], Vhost: c.VHost, Configure: c.Args[1], Write: c.Args[2], Read: c.Args[3]})
			}),
		change(a, "set_permissions_globally", "permissions set, in every virtual host", "brokerctl set_permissions_globally app '^app' '.*' '.*'",
			"Setting permissions for user \"%s\" in all virtual hosts ...", []string{"USER", "CONFIGURE", "WRITE", "READ"}, func(c *ctl.Call) error {
				_, err := c.VHostPages(&adminv1.ListVHostsRequest{}).Each(func(v *adminv1.VHost) error {
					return c.SetPermission(&adminv1.Permission{User: c.Args[0], Vhost: v.GetName(), Configure: c.Args[1], Write: c.Args[2], Read: c.Args[3]})
				})
				return err
			}),
		change(a, "clear_permissions", "permissions clear", "brokerctl clear_permissions -p / app", "Clearing permissions for user \"%s\" ...", user,
			func(c *ctl.Call) error { return c.ClearPermission(c.Args[0]) }),
		change(a, "set_topic_permissions", "permissions topic set", "brokerctl set_topic_permissions app events '^app' '.*'",
			"Setting topic permissions for user \"%s\" on exchange \"%s\" ...", []string{"USER", "EXCHANGE", "WRITE", "READ"}, func(c *ctl.Call) error {
				return c.SetTopicPermission(&adminv1.TopicPermission{User: c.Args[0], Vhost: c.VHost, Exchange: c.Args[1], Write: c.Args[2], Read: c.Args[3]})
			}),
		command(a, ctl.Verb{Use: "clear_topic_permissions USER [EXCHANGE]", Short: "permissions topic clear", Example: "brokerctl clear_topic_permissions app", Args: cobra.ArbitraryArgs,
			Run: func(c *ctl.Call) error {
				if n := len(c.Args); n != 1 && n != 2 {
					return ctl.Usagef("%s needs USER [EXCHANGE]", c.Cmd.CommandPath())
				}
				if err := say(c, "Clearing topic permissions for user \"%s\" in vhost \"%s\" ...", c.Args[0], c.VHost); err != nil {
					return err
				}
				return c.ClearTopicPermission(c.Args[0], strings.Join(c.Args[1:], ""))
			}}),
	}
}

func rabbitVHosts(a *ctl.App) []*cobra.Command {
	vhost := []string{"VHOST"}
	tracing := func(on bool) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			if err := c.UpdateVHost(c.VHost, func(v *adminv1.VHost) { v.Tracing = on }); err != nil {
				return err
			}
			return say(c, "Trace %s for vhost %s", map[bool]string{true: "enabled", false: "disabled"}[on], c.VHost)
		}
	}
	metadata := func(fs *pflag.FlagSet) {
		fs.StringP("description", "d", "", "description of the virtual host")
		fs.StringSlice("tags", nil, "tags of the virtual host (a,b,c)")
		fs.String("default-queue-type", "", "type of queues that are declared without one")
	}
	protection := func(on bool) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			return c.UpdateVHost(c.Args[0], func(v *adminv1.VHost) { v.Protected = on })
		}
	}
	return []*cobra.Command{
		change(a, "add_vhost", "vhosts create", "brokerctl add_vhost staging --description tests", "Adding vhost \"%s\" ...", vhost, func(c *ctl.Call) error {
			v := &adminv1.VHost{Name: c.Args[0]}
			c.ChangeVHost(v)
			err := c.PutVHost(v, adminv1.PutMode_PUT_MODE_CREATE)
			if c.Tool != "" && status.Code(err) == codes.AlreadyExists {
				return nil // as rabbitmqctl, whose callers count on it
			}
			return err
		}, metadata),
		change(a, "update_vhost_metadata", "vhosts set", "brokerctl update_vhost_metadata old --description archive", "Updating metadata of vhost \"%s\" ...", vhost,
			func(c *ctl.Call) error {
				return c.UpdateVHost(c.Args[0], func(v *adminv1.VHost) {
					c.ChangeVHost(v)
					ctl.Override(c, &v.Protected, "protected-from-deletion", c.Bool)
				})
			}, metadata, func(fs *pflag.FlagSet) { fs.Bool("protected-from-deletion", false, "refuse to delete it") }),
		change(a, "delete_vhost", "vhosts delete", "brokerctl delete_vhost old", "Deleting vhost \"%s\" ...", vhost,
			func(c *ctl.Call) error { return c.DeleteVHost(c.Args[0]) }),
		command(a, ctl.Verb{Use: "set_vhost_tags VHOST [TAG...]", Short: "vhosts set --tags", Example: "brokerctl set_vhost_tags old qa project-a", Args: cobra.ArbitraryArgs,
			Run: func(c *ctl.Call) error {
				if len(c.Args) == 0 {
					return ctl.Usagef("%s needs VHOST [TAG...]", c.Cmd.CommandPath())
				}
				if err := say(c, "Setting tags for virtual host \"%s\" to [%s] ...", c.Args[0], strings.Join(c.Args[1:], ", ")); err != nil {
					return err
				}
				return c.UpdateVHost(c.Args[0], func(v *adminv1.VHost) { v.Tags = c.Args[1:] })
			}}),
		change(a, "trace_on", "vhosts set --tracing", "brokerctl trace_on -p /", "Starting tracing ...", nil, tracing(true)),
		change(a, "trace_off", "vhosts set --tracing=false", "brokerctl trace_off -p /", "Stopping tracing ...", nil, tracing(false)),
		change(a, "enable_vhost_deletion_protection", "vhosts set --protected", "brokerctl enable_vhost_deletion_protection old", "Protecting vhost \"%s\" ...", vhost, protection(true)),
		change(a, "disable_vhost_deletion_protection", "vhosts set --protected=false", "brokerctl disable_vhost_deletion_protection old", "No longer protecting vhost \"%s\" ...", vhost, protection(false)),
	}
}

func rabbitPoliciesCommands(a *ctl.App) []*cobra.Command {
	set := func(operator bool) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			priority, _ := c.Cmd.Flags().GetInt32("priority")
			_, err := c.PutPolicy(&adminv1.Policy{Vhost: c.VHost, Name: c.Args[0], Operator: operator, Pattern: c.Args[1], Definition: c.Args[2],
				ApplyTo: c.Text("apply-to"), Priority: priority})
			return err
		}
	}
	flags := func(fs *pflag.FlagSet) {
		fs.Int32("priority", 0, "the matching policy with the highest priority applies")
		fs.String("apply-to", "all", "all, queues, classic_queues, quorum_queues, streams or exchanges")
	}
	definition := []string{"NAME", "PATTERN", "DEFINITION"}
	return []*cobra.Command{
		change(a, "set_policy", "policies set", "brokerctl set_policy --apply-to queues limits '^orders' '{\"max-length\": 1000}'",
			"Setting policy \"%s\" for pattern \"%s\" to \"%s\" ...", definition, set(false), flags),
		change(a, "clear_policy", "policies delete", "brokerctl clear_policy limits", "Clearing policy \"%s\" ...", []string{"NAME"},
			func(c *ctl.Call) error { return c.DeletePolicy(c.Args[0], false) }),
		change(a, "set_operator_policy", "policies set --operator", "brokerctl set_operator_policy --apply-to queues cap '.*' '{\"max-length\": 1000000}'",
			"Setting operator policy override \"%s\" for pattern \"%s\" to \"%s\" ...", definition, set(true), flags),
		change(a, "clear_operator_policy", "policies delete --operator", "brokerctl clear_operator_policy cap", "Clearing operator policy \"%s\" ...", []string{"NAME"},
			func(c *ctl.Call) error { return c.DeletePolicy(c.Args[0], true) }),
		change(a, "set_parameter", "parameters set", "brokerctl set_parameter vhost-limits limits '{\"max-queues\": 5000}'", "Setting runtime parameter of component \"%s\": \"%s\" ...", []string{"COMPONENT", "NAME", "VALUE"},
			setParameter),
		change(a, "clear_parameter", "parameters delete", "brokerctl clear_parameter vhost-limits limits", "Clearing runtime parameter of component \"%s\": \"%s\" ...", []string{"COMPONENT", "NAME"},
			clearParameter),
		change(a, "set_global_parameter", "parameters set --global", "brokerctl set_global_parameter cluster_tags '{\"region\": \"eu\"}'",
			"Setting global runtime parameter \"%s\" to \"%s\" ...", []string{"NAME", "VALUE"}, func(c *ctl.Call) error {
				_, err := c.PutParameter(&adminv1.Parameter{Name: c.Args[0], Value: c.Args[1]})
				return err
			}),
		change(a, "set_cluster_name", "parameters set --global cluster_name", "brokerctl set_cluster_name shop", "Setting cluster name to %s ...",
			[]string{"NAME"}, func(c *ctl.Call) error {
				name, err := json.Marshal(c.Args[0])
				if err != nil {
					return err
				}
				_, err = c.PutParameter(&adminv1.Parameter{Name: "cluster_name", Value: string(name)})
				return err
			}),
		change(a, "clear_global_parameter", "parameters delete --global", "brokerctl clear_global_parameter cluster_tags",
			"Clearing global runtime parameter \"%s\" ...", []string{"NAME"}, func(c *ctl.Call) error {
				return c.DeleteParameter(&adminv1.Parameter{Name: c.Args[0]})
			}),
	}
}

func rabbitQueues(a *ctl.App) []*cobra.Command {
	queue := []string{"QUEUE"}
	return []*cobra.Command{
		change(a, "purge_queue", "queues purge", "brokerctl purge_queue orders", "Purging queue \"%s\" ...", queue, func(c *ctl.Call) error {
			_, err := c.PurgeQueue(c.Args[0])
			return err
		}),
		change(a, "delete_queue", "queues delete", "brokerctl delete_queue orders --if-empty", "Deleting queue \"%s\" ...", queue, func(c *ctl.Call) error {
			messages, err := c.DeleteQueue(c.Args[0], c.Bool("if-unused"), c.Bool("if-empty"))
			if err != nil {
				return err
			}
			return say(c, "Queue was successfully deleted with %d ready messages", messages)
		}, func(fs *pflag.FlagSet) {
			fs.BoolP("if-empty", "e", false, "only if it holds no ready messages")
			fs.BoolP("if-unused", "u", false, "only if it has no consumers")
		}, ignoredSwitches("force")),
		command(a, ctl.Verb{Use: "export_definitions [FILE]", Short: "definitions export", Args: ctl.AtMost(1, "one file"), Example: "brokerctl export_definitions definitions.json",
			Run: func(c *ctl.Call) error {
				data, err := c.ExportDefinitions("")
				if err != nil {
					return err
				}
				if c.Arg(0, "-") == "-" {
					_, err := c.Out.Write(data)
					return ctl.WriteProblem(err)
				}
				if err := say(c, "Exporting definitions in JSON to a file at \"%s\" ...", c.Args[0]); err != nil {
					return err
				}
				return client.WriteFile(c.Args[0], data)
			}}),
		command(a, ctl.Verb{Use: "import_definitions [FILE]", Short: "definitions import", Args: ctl.AtMost(1, "one file"), Example: "brokerctl import_definitions definitions.json",
			Flags: ignoredSwitches("skip-if-unchanged"), // imports always do
			Run: func(c *ctl.Call) error {
				file := c.Arg(0, "-")
				data, err := c.ReadFile(file, ctl.MaxDefinitions)
				if err != nil {
					return err
				}
				if err := say(c, "Importing definitions in JSON from %s ...", ctl.ShownPath(file)); err != nil {
					return err
				}
				plan, err := c.ImportDefinitions(ctl.ShownPath(file), &adminv1.DefinitionFile{Name: ctl.ShownPath(file), Content: data})
				if err != nil {
					return err
				}
				c.WarnAll(plan.GetWarnings())
				for _, step := range plan.GetSteps() { // RabbitMQ's output has no place for what is replaced
					if step.GetAction() == adminv1.DefinitionAction_DEFINITION_ACTION_UPDATE {
						c.Warn("%s", step.GetText())
					}
				}
				return say(c, "Successfully imported the definitions")
			}}),
	}
}

func rabbitConnections(a *ctl.App) []*cobra.Command {
	closeMany := func(c *ctl.Call, r *adminv1.CloseConnectionsRequest) error {
		closed, err := c.CloseConnections(r)
		if err != nil {
			return err
		}
		return say(c, "Closed %d connections", closed)
	}
	return []*cobra.Command{
		change(a, "close_connection", "connections close", "brokerctl close_connection CONNECTION maintenance", "Closing connection %s, reason: %s...",
			[]string{"CONNECTION", "REASON"}, func(c *ctl.Call) error { return c.CloseConnection(c.Args[0], c.Args[1]) }),
		change(a, "close_all_connections", "connections close --vhost or --all", "brokerctl close_all_connections --global maintenance", "Closing all connections, reason: %s...",
			[]string{"REASON"}, func(c *ctl.Call) error {
				if c.Bool("global") {
					return closeMany(c, &adminv1.CloseConnectionsRequest{All: true, Reason: c.Args[0]})
				}
				return closeMany(c, &adminv1.CloseConnectionsRequest{Vhost: c.VHost, Reason: c.Args[0]})
			}, func(fs *pflag.FlagSet) { fs.Bool("global", false, "those of all virtual hosts") }),
		change(a, "close_all_user_connections", "connections close --of-user", "brokerctl close_all_user_connections app maintenance",
			"Closing connections of user \"%s\", reason: %s...", []string{"USER", "REASON"}, func(c *ctl.Call) error {
				return closeMany(c, &adminv1.CloseConnectionsRequest{User: c.Args[0], Reason: c.Args[1]})
			}),
	}
}

// forPeople prints a table where rabbitmqctl has a form of its own.
func forPeople(c *ctl.Call) {
	if c.Format == output.TSV {
		c.Format = output.Table
	}
}
