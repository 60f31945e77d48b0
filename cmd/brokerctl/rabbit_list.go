package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/pcre"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// renamed returns a copy of columns with some new names and more columns appended.
func renamed[T any](columns output.Columns[T], names map[string]string, more ...output.Column[T]) output.Columns[T] {
	list := make(output.Columns[T], 0, len(columns)+len(more))
	for _, c := range columns {
		c.Name = cmp.Or(names[c.Name], c.Name)
		list = append(list, c)
	}
	return append(list, more...)
}

// withUnknown adds empty columns for those that only RabbitMQ has, so that scripts can name them.
func withUnknown[T any](columns output.Columns[T], names string) output.Columns[T] {
	for name := range strings.FieldsSeq(names) {
		if !slices.Contains(columns.Names(), name) {
			columns = append(columns, output.Column[T]{Name: name, Get: func(T) any { return "" }})
		}
	}
	return columns
}

// policyDefinitionColumn holds a queue's policy settings, which a node sends only on request.
const policyDefinitionColumn = "effective_policy_definition"

var rabbitQueueColumns = withUnknown(renamed(queueColumns, nil,
	output.Column[*adminv1.Queue]{Name: "node", Get: func(q *adminv1.Queue) any { return q.GetLeader() }},
	output.Column[*adminv1.Queue]{Name: "pid", Get: func(q *adminv1.Queue) any { return fmt.Sprintf("<%s.%d>", q.GetLeader(), q.GetId()) }},
	output.Column[*adminv1.Queue]{Name: "consumer_capacity", Get: consumerCapacity},
	output.Column[*adminv1.Queue]{Name: "consumer_utilisation", Get: consumerCapacity},
	output.Column[*adminv1.Queue]{Name: policyDefinitionColumn, Get: func(q *adminv1.Queue) any {
		return client.PlainTable(q.GetPolicyDefinition())
	}},
), `owner_pid exclusive_consumer_pid single_active_consumer_pid messages_ready_ram
	messages_unacknowledged_ram messages_ram messages_persistent message_bytes_ram message_bytes_persistent head_message_timestamp disk_reads
	disk_writes slave_pids synchronised_slave_pids recoverable_slaves mirror_pids
	synchronised_mirror_pids`)

func consumerCapacity(q *adminv1.Queue) any { return q.GetTrend().GetConsumerCapacity() }

var rabbitBindingColumns = renamed(bindingColumns, map[string]string{"source": "source_name", "destination": "destination_name",
	"destination_type": "destination_kind"},
	output.Column[*adminv1.Binding]{Name: "source_kind", Get: func(*adminv1.Binding) any { return "exchange" }})

var rabbitConnectionColumns = withUnknown(renamed(connectionColumns, map[string]string{"protocol": "protocol_name", "tls": "ssl", "mechanism": "auth_mechanism", "heartbeat": "timeout",
	"received_bytes": "recv_oct", "sent_bytes": "send_oct"},
	addressColumn("peer_host", (*adminv1.Connection).GetPeerAddress, 0),
	addressColumn("peer_port", (*adminv1.Connection).GetPeerAddress, 1),
	addressColumn("host", (*adminv1.Connection).GetLocalAddress, 0),
	addressColumn("port", (*adminv1.Connection).GetLocalAddress, 1),
	output.Column[*adminv1.Connection]{Name: "user_provided_name", Get: func(x *adminv1.Connection) any { return x.GetClientName() }},
	output.Column[*adminv1.Connection]{Name: "pid", Get: func(x *adminv1.Connection) any { return x.GetName() }},
	output.Column[*adminv1.Connection]{Name: "protocol", Get: func(c *adminv1.Connection) any { return cmp.Or(c.GetProtocolTerm(), "{0,9,1}") }},
	output.Column[*adminv1.Connection]{Name: "connected_at", Get: func(x *adminv1.Connection) any { return x.GetConnected().AsTime().UnixMilli() }},
), "ssl_protocol ssl_key_exchange ssl_cipher ssl_hash peer_cert_subject peer_cert_issuer peer_cert_validity recv_cnt send_cnt send_pend channels")

// addressColumn is the host (part 0) or port (part 1) of an address.
func addressColumn(name string, address func(*adminv1.Connection) string, part int) output.Column[*adminv1.Connection] {
	return output.Column[*adminv1.Connection]{Name: name, Get: func(x *adminv1.Connection) any {
		host, port, err := net.SplitHostPort(address(x))
		switch {
		case err != nil && part == 0:
			return address(x)
		case part == 0:
			return host
		}
		return port
	}}
}

var rabbitChannelColumns = withUnknown(renamed(channelColumns, map[string]string{"consumers": "consumer_count", "prefetch": "prefetch_count",
	"global_prefetch": "global_prefetch_count", "confirms": "confirm"},
	output.Column[*adminv1.Channel]{Name: "pid", Get: func(x *adminv1.Channel) any { return channelName(x.GetConnection(), x.GetNumber()) }},
	output.Column[*adminv1.Channel]{Name: "name", Get: func(x *adminv1.Channel) any { return channelName(x.GetConnection(), x.GetNumber()) }},
), "transactional messages_uncommitted acks_uncommitted messages_unconfirmed vhost user")

// channelName is what RabbitMQ calls a channel.
func channelName(connection string, number uint32) string {
	return fmt.Sprintf("%s (%d)", connection, number)
}

var rabbitConsumerColumns = renamed(consumerColumns, map[string]string{"queue": "queue_name", "tag": "consumer_tag", "prefetch": "prefetch_count"},
	output.Column[*adminv1.Consumer]{Name: "channel_pid", Get: func(x *adminv1.Consumer) any { return channelName(x.GetConnection(), x.GetChannel()) }},
)

var rabbitUserColumns = output.Columns[*adminv1.User]{
	{Name: "user", Get: func(u *adminv1.User) any { return u.GetName() }},
	{Name: "tags", Get: func(u *adminv1.User) any { return rabbitTags(u.GetTags()) }},
}

// rabbitTags prints as rabbitmqctl does.
type rabbitTags []string

// String implements fmt.Stringer.
func (t rabbitTags) String() string { return "[" + strings.Join(t, ", ") + "]" }

// MarshalJSON implements json.Marshaler.
func (t rabbitTags) MarshalJSON() ([]byte, error) {
	if t == nil {
		return []byte("[]"), nil
	}
	return json.Marshal([]string(t))
}

var rabbitPolicyColumns = renamed(policyColumns, map[string]string{"apply_to": "apply-to"})

var rabbitVHostColumns = output.Columns[*adminv1.VHost]{
	{Name: "name", Get: func(v *adminv1.VHost) any { return v.GetName() }},
	{Name: "tracing", Get: func(v *adminv1.VHost) any { return v.GetTracing() }},
	{Name: "description", Get: func(v *adminv1.VHost) any { return v.GetDescription() }},
	{Name: "tags", Get: func(v *adminv1.VHost) any { return rabbitTags(v.GetTags()) }},
	{Name: "default_queue_type", Get: func(v *adminv1.VHost) any { return v.GetDefaultQueueType() }},
	{Name: "protected_from_deletion", Get: func(v *adminv1.VHost) any { return v.GetProtected() }},
	{Name: "cluster_state", Get: func(*adminv1.VHost) any { return "running" }},
}

func (a *app) rabbitLists() []*cobra.Command {
	columns := cobra.ArbitraryArgs
	return []*cobra.Command{
		a.rabbit(verb{use: "list_queues [COLUMN...]", short: "queues list", args: columns,
			example: "brokerctl list_queues -q name messages consumers\nbrokerctl -q list_queues -p / --no-table-headers name messages_ready",
			flags: func(fs *pflag.FlagSet) {
				for _, name := range []string{"online", "offline", "local"} {
					fs.Bool(name, false, "only those whose leader is "+map[string]string{"online": "reachable", "offline": "not reachable", "local": "the node that is asked"}[name])
				}
			},
			run: func(c *call) error { return rabbitListQueues(c, c.bool("online"), c.bool("offline")) }}),
		a.rabbit(verb{use: "list_unresponsive_queues [COLUMN...]", short: "list_queues --offline", args: columns, example: "brokerctl list_unresponsive_queues",
			run: func(c *call) error { return rabbitListQueues(c, false, true) }}),
		a.rabbit(verb{use: "list_exchanges [COLUMN...]", short: "exchanges list", args: columns, example: "brokerctl list_exchanges name type durable",
			run: func(c *call) error {
				return rabbitList(c, exchangeColumns, []string{"name", "type"}, c.exchangePages(&adminv1.ListExchangesRequest{Vhost: c.vhost}),
					"Listing exchanges for vhost %s ...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_bindings [COLUMN...]", short: "bindings list", args: columns, example: "brokerctl list_bindings -q source_name destination_name routing_key",
			run: func(c *call) error {
				fetch := c.bindingPages(&adminv1.ListBindingsRequest{Vhost: c.vhost})
				if c.tool != "" {
					fetch = chained(defaultBindings(c.queuePages(&adminv1.ListQueuesRequest{Vhost: c.vhost})), fetch)
				}
				return rabbitList(c, rabbitBindingColumns, []string{"source_name", "source_kind", "destination_name", "destination_kind", "routing_key", "arguments"},
					fetch, "Listing bindings for vhost %s...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_connections [COLUMN...]", short: "connections list", args: columns, example: "brokerctl list_connections user peer_host peer_port state",
			run: func(c *call) error {
				return rabbitList(c, rabbitConnectionColumns, []string{"user", "peer_host", "peer_port", "state"},
					c.connectionPages(&adminv1.ListConnectionsRequest{Vhost: c.chosenVHost()}), "Listing connections ...")
			}}),
		a.rabbit(listAMQP10Connections(columns)),
		a.rabbit(listProtocolConnections("MQTT", "client_id", columns)),
		a.rabbit(listProtocolConnections("Web MQTT", "client_id", columns)),
		a.rabbit(listProtocolConnections("STOMP", "session_id", columns)),
		a.rabbit(listProtocolConnections("Web STOMP", "session_id", columns)),
		a.rabbit(verb{use: "list_channels [COLUMN...]", short: "channels list", args: columns, example: "brokerctl list_channels connection number consumer_count",
			run: func(c *call) error {
				return rabbitList(c, rabbitChannelColumns, []string{"pid", "user", "consumer_count", "messages_unacknowledged"},
					c.channelPages(&adminv1.ListChannelsRequest{Vhost: c.chosenVHost()}), "Listing channels ...")
			}}),
		a.rabbit(verb{use: "list_consumers [COLUMN...]", short: "consumers list", args: columns, example: "brokerctl list_consumers queue_name consumer_tag",
			run: func(c *call) error {
				return rabbitList(c, rabbitConsumerColumns, []string{"queue_name", "channel_pid", "consumer_tag", "ack_required", "prefetch_count", "active", "arguments"},
					c.consumerPages(&adminv1.ListConsumersRequest{Vhost: c.vhost}), "Listing consumers in vhost %s ...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_users", short: "users list", example: "brokerctl list_users -q",
			run: func(c *call) error {
				return rabbitList(c, rabbitUserColumns, []string{"user", "tags"}, c.userPages(&adminv1.ListUsersRequest{}), "Listing users ...")
			}}),
		a.rabbit(verb{use: "list_vhosts [COLUMN...]", short: "vhosts list", args: columns, example: "brokerctl list_vhosts -s name",
			run: func(c *call) error {
				return rabbitList(c, rabbitVHostColumns, []string{"name"}, c.vhostPages(&adminv1.ListVHostsRequest{}), "Listing vhosts ...")
			}}),
		a.rabbit(verb{use: "list_permissions", short: "permissions list", example: "brokerctl list_permissions -p /",
			run: func(c *call) error {
				return rabbitList(c, permissionColumns, []string{"user", "configure", "write", "read"},
					c.permissionPages(&adminv1.ListPermissionsRequest{Vhost: c.vhost}), "Listing permissions for vhost \"%s\" ...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_user_permissions USER", short: "permissions list USER", args: atMost(1, "one user"), example: "brokerctl list_user_permissions guest",
			run: func(c *call) error {
				if err := c.need("USER"); err != nil {
					return err
				}
				user := c.args[0]
				c.args = nil
				return rabbitList(c, permissionColumns, []string{"vhost", "configure", "write", "read"},
					c.permissionPages(&adminv1.ListPermissionsRequest{User: user}), "Listing permissions for user \"%s\" ...", user)
			}}),
		a.rabbit(verb{use: "list_topic_permissions", short: "permissions topic list", example: "brokerctl list_topic_permissions -p /",
			run: func(c *call) error {
				return rabbitList(c, topicPermissionColumns, []string{"user", "exchange", "write", "read"},
					c.topicPermissionPages(&adminv1.ListTopicPermissionsRequest{Vhost: c.vhost}), "Listing topic permissions for vhost \"%s\" ...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_user_topic_permissions USER", short: "permissions topic list USER", args: atMost(1, "one user"), example: "brokerctl list_user_topic_permissions app",
			run: func(c *call) error {
				if err := c.need("USER"); err != nil {
					return err
				}
				user := c.args[0]
				c.args = nil
				c.noHeaders = c.noHeaders || c.format == output.TSV // RabbitMQ prints none here
				return rabbitList(c, topicPermissionColumns, []string{"vhost", "exchange", "write", "read"},
					c.topicPermissionPages(&adminv1.ListTopicPermissionsRequest{User: user}), "Listing topic permissions for user \"%s\" ...", user)
			}}),
		a.rabbit(verb{use: "list_policies", short: "policies list --operator=false", example: "brokerctl list_policies -p /",
			run: func(c *call) error { return c.rabbitPolicies(false, "Listing policies for vhost \"%s\" ...") }}),
		a.rabbit(verb{use: "list_operator_policies", short: "policies list --operator", example: "brokerctl list_operator_policies",
			run: func(c *call) error {
				return c.rabbitPolicies(true, "Listing operator policy overrides for vhost \"%s\" ...")
			}}),
		a.rabbit(verb{use: "list_parameters", short: "parameters list", example: "brokerctl list_parameters",
			run: func(c *call) error {
				return rabbitList(c, parameterColumns, []string{"component", "name", "value"},
					c.parameterPages(&adminv1.ListParametersRequest{Vhost: c.vhost}), "Listing runtime parameters for vhost \"%s\" ...", c.vhost)
			}}),
		a.rabbit(verb{use: "list_global_parameters", short: "parameters list --global", example: "brokerctl list_global_parameters",
			run: func(c *call) error {
				return rabbitList(c, parameterColumns, []string{"name", "value"},
					c.parameterPages(&adminv1.ListParametersRequest{Global: true}).where(isGlobal), "Listing global runtime parameters ...")
			}}),
	}
}

// defaultBindings lists the implicit bindings of the default exchange, as RabbitMQ's tools do.
func defaultBindings(queues fetcher[*adminv1.Queue]) fetcher[*adminv1.Binding] {
	return flatMap(queues, func(q *adminv1.Queue) []*adminv1.Binding {
		return []*adminv1.Binding{{Vhost: q.GetVhost(), Destination: q.GetName(), RoutingKey: q.GetName()}}
	})
}

// rabbitListQueues lists all queues, or only those whose leader can be reached, or cannot.
func rabbitListQueues(c *call, online, offline bool) error {
	r := &adminv1.ListQueuesRequest{Vhost: c.vhost, LocalOnly: c.bool("local")}
	fetch := c.queuePages(r)
	if online != offline {
		fetch = fetch.where(func(q *adminv1.Queue) bool {
			return (q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN) == offline
		})
	}
	if err := c.say("Timeout: 60.0 seconds ..."); err != nil {
		return err
	}
	return rabbitList(c, rabbitQueueColumns, []string{"name", "messages"}, fetch, "Listing queues for vhost %s ...", c.vhost)
}

func (c *call) rabbitPolicies(operator bool, heading string) error {
	return rabbitList(c, rabbitPolicyColumns, []string{"vhost", "name", "pattern", "apply-to", "definition", "priority"},
		c.policyPages(&adminv1.ListPoliciesRequest{Vhost: c.vhost, Operator: &operator}), heading, c.vhost)
}

// isGlobal tells global parameters from the limits of users, which have no virtual host either.
func isGlobal(p *adminv1.Parameter) bool { return p.GetComponent() == "" }

func (a *app) listMatchingPolicies() *cobra.Command {
	return a.change("list_policies_that_match", "the policies that match a queue or exchange, highest priority first",
		"brokerctl list_policies_that_match orders", "Listing policies that match %s ...", []string{"NAME"},
		func(c *call) error {
			found, err := c.matchingPolicies(c.args[0])
			if err != nil {
				return err
			}
			if c.format != output.JSON {
				c.args = nil
				return rabbitList(c, rabbitPolicyColumns, []string{"vhost", "name", "pattern", "apply-to", "definition", "priority"}, onePage(found), "")
			}
			policies := []output.Object{}
			for _, p := range found {
				policies = append(policies, rabbitPolicyColumns.Object(p))
			}
			return c.show(output.Object{{Name: "result", Value: "ok"}, {Name: "policies", Value: policies}})
		}, func(fs *pflag.FlagSet) { fs.String("object-type", "queue", "queue or exchange") })
}

func (c *call) matchingPolicies(name string) (found []*adminv1.Policy, _ error) {
	targets := []string{"all", "exchanges"}
	if kind := c.text("object-type"); kind == "queue" {
		r, err := c.queues().GetQueue(c.ctx, &adminv1.GetQueueRequest{Vhost: c.vhost, Name: name})
		if err != nil {
			return nil, err
		}
		targets = []string{"all", "queues", r.GetQueue().GetType() + "_queues"}
	} else if kind != "exchange" {
		return nil, usagef("--object-type %q is none of queue and exchange", kind)
	}
	_, err := c.policyPages(&adminv1.ListPoliciesRequest{Vhost: c.vhost, Operator: new(bool)}).each(func(p *adminv1.Policy) error {
		pattern, err := pcre.Compile(p.GetPattern()) // the node ignores one that does not compile
		if err == nil && slices.Contains(targets, p.GetApplyTo()) && pattern.MatchString(name) {
			found = append(found, p)
		}
		return nil
	})
	slices.SortStableFunc(found, func(p, q *adminv1.Policy) int { return cmp.Compare(q.GetPriority(), p.GetPriority()) })
	return found, err
}
