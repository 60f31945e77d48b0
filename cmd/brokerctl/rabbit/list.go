package rabbit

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
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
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

var rabbitQueueColumns = withUnknown(renamed(ctl.QueueColumns, nil,
	output.Column[*adminv1.Queue]{Name: "node", Get: func(q *adminv1.Queue) any { return q.GetLeader() }},
	output.Column[*adminv1.Queue]{Name: "pid", Get: func(q *adminv1.Queue) any { return fmt.Sprintf("<%s.%d>", q.GetLeader(), q.GetId()) }},
	output.Column[*adminv1.Queue]{Name: "consumer_capacity", Get: consumerCapacity},
	output.Column[*adminv1.Queue]{Name: "consumer_utilisation", Get: consumerCapacity},
	output.Column[*adminv1.Queue]{Name: ctl.PolicyDefinitionColumn, Get: func(q *adminv1.Queue) any {
		return client.PlainTable(q.GetPolicyDefinition())
	}},
	output.Column[*adminv1.Queue]{Name: "head_message_timestamp", Get: headTimestamp},
	queueCount("messages_ram", (*adminv1.Queue).GetMessagesInMemory),
	queueCount("messages_unacknowledged_ram", unacknowledgedInMemory),
	queueCount("messages_ready_ram", func(q *adminv1.Queue) uint64 { return q.GetMessagesInMemory() - unacknowledgedInMemory(q) }),
	queueCount("messages_persistent", (*adminv1.Queue).GetMessagesPersistent),
	queueCount("message_bytes_ram", (*adminv1.Queue).GetMessageBytesInMemory),
	queueCount("message_bytes_persistent", (*adminv1.Queue).GetMessageBytesPersistent),
), `owner_pid exclusive_consumer_pid single_active_consumer_pid disk_reads
	disk_writes slave_pids synchronised_slave_pids recoverable_slaves mirror_pids
	synchronised_mirror_pids`)

// queueCount is a column that is empty while the queue is down.
func queueCount(name string, count func(*adminv1.Queue) uint64) output.Column[*adminv1.Queue] {
	return output.Column[*adminv1.Queue]{Name: name, Get: func(q *adminv1.Queue) any {
		if q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN {
			return ""
		}
		return count(q)
	}}
}

// unacknowledgedInMemory is an estimate: delivered messages stay in memory longest.
func unacknowledgedInMemory(q *adminv1.Queue) uint64 {
	return min(q.GetMessagesUnacknowledged(), q.GetMessagesInMemory())
}

func headTimestamp(q *adminv1.Queue) any {
	if stamp := q.GetWaits().GetHeadTimestamp(); stamp != 0 {
		return stamp
	}
	return ""
}

func consumerCapacity(q *adminv1.Queue) any { return q.GetTrend().GetConsumerCapacity() }

var rabbitBindingColumns = renamed(ctl.BindingColumns, map[string]string{"source": "source_name", "destination": "destination_name",
	"destination_type": "destination_kind"},
	output.Column[*adminv1.Binding]{Name: "source_kind", Get: func(*adminv1.Binding) any { return "exchange" }})

var rabbitConnectionColumns = withUnknown(renamed(ctl.ConnectionColumns, map[string]string{"protocol": "protocol_name", "tls": "ssl", "mechanism": "auth_mechanism", "heartbeat": "timeout",
	"received_bytes": "recv_oct", "sent_bytes": "send_oct"},
	addressColumn("peer_host", (*adminv1.Connection).GetPeerAddress, 0),
	addressColumn("peer_port", (*adminv1.Connection).GetPeerAddress, 1),
	addressColumn("host", (*adminv1.Connection).GetLocalAddress, 0),
	addressColumn("port", (*adminv1.Connection).GetLocalAddress, 1),
	output.Column[*adminv1.Connection]{Name: "user_provided_name", Get: func(x *adminv1.Connection) any { return x.GetClientName() }},
	output.Column[*adminv1.Connection]{Name: "pid", Get: func(x *adminv1.Connection) any { return x.GetName() }},
	output.Column[*adminv1.Connection]{Name: "protocol", Get: func(c *adminv1.Connection) any { return cmp.Or(c.GetProtocolTerm(), "{0,9,1}") }},
	output.Column[*adminv1.Connection]{Name: "connected_at", Get: func(x *adminv1.Connection) any { return x.GetConnected().AsTime().UnixMilli() }},
	tlsColumn("ssl_protocol"), tlsColumn("ssl_key_exchange"), tlsColumn("ssl_cipher"), tlsColumn("ssl_hash"),
	tlsColumn("peer_cert_subject"), tlsColumn("peer_cert_issuer"), tlsColumn("peer_cert_validity"),
), "recv_cnt send_cnt send_pend channels")

func tlsColumn(name string) output.Column[*adminv1.Connection] {
	return output.Column[*adminv1.Connection]{Name: name, Get: func(x *adminv1.Connection) any { return x.GetTlsDetails()[name] }}
}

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

var rabbitChannelColumns = withUnknown(renamed(ctl.ChannelColumns, map[string]string{"consumers": "consumer_count", "prefetch": "prefetch_count",
	"global_prefetch": "global_prefetch_count", "confirms": "confirm"},
	output.Column[*adminv1.Channel]{Name: "pid", Get: func(x *adminv1.Channel) any { return channelName(x.GetConnection(), x.GetNumber()) }},
	output.Column[*adminv1.Channel]{Name: "name", Get: func(x *adminv1.Channel) any { return channelName(x.GetConnection(), x.GetNumber()) }},
), "transactional messages_uncommitted acks_uncommitted messages_unconfirmed vhost user")

// channelName is what RabbitMQ calls a channel.
func channelName(connection string, number uint32) string {
	return fmt.Sprintf("%s (%d)", connection, number)
}

var rabbitConsumerColumns = renamed(ctl.ConsumerColumns, map[string]string{"queue": "queue_name", "tag": "consumer_tag", "prefetch": "prefetch_count"},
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

var rabbitPolicyColumns = renamed(ctl.PolicyColumns, map[string]string{"apply_to": "apply-to"})

var rabbitVHostColumns = output.Columns[*adminv1.VHost]{
	{Name: "name", Get: func(v *adminv1.VHost) any { return v.GetName() }},
	{Name: "tracing", Get: func(v *adminv1.VHost) any { return v.GetTracing() }},
	{Name: "description", Get: func(v *adminv1.VHost) any { return v.GetDescription() }},
	{Name: "tags", Get: func(v *adminv1.VHost) any { return rabbitTags(v.GetTags()) }},
	{Name: "default_queue_type", Get: func(v *adminv1.VHost) any { return v.GetDefaultQueueType() }},
	{Name: "protected_from_deletion", Get: func(v *adminv1.VHost) any { return v.GetProtected() }},
	{Name: "cluster_state", Get: func(*adminv1.VHost) any { return "running" }},
}

func rabbitLists(a *ctl.App) []*cobra.Command {
	columns := cobra.ArbitraryArgs
	return []*cobra.Command{
		command(a, ctl.Verb{Use: "list_queues [COLUMN...]", Short: "queues list", Args: columns,
			Example: "brokerctl list_queues -q name messages consumers\nbrokerctl -q list_queues -p / --no-table-headers name messages_ready",
			Flags: func(fs *pflag.FlagSet) {
				for _, name := range []string{"online", "offline", "local"} {
					fs.Bool(name, false, "only those whose leader is "+map[string]string{"online": "reachable", "offline": "not reachable", "local": "the node that is asked"}[name])
				}
			},
			Run: func(c *ctl.Call) error { return rabbitListQueues(c, c.Bool("online"), c.Bool("offline")) }}),
		command(a, ctl.Verb{Use: "list_unresponsive_queues [COLUMN...]", Short: "list_queues --offline", Args: columns, Example: "brokerctl list_unresponsive_queues",
			Run: func(c *ctl.Call) error { return rabbitListQueues(c, false, true) }}),
		command(a, ctl.Verb{Use: "list_exchanges [COLUMN...]", Short: "exchanges list", Args: columns, Example: "brokerctl list_exchanges name type durable",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, ctl.ExchangeColumns, []string{"name", "type"}, c.ExchangePages(&adminv1.ListExchangesRequest{Vhost: c.VHost}),
					"Listing exchanges for vhost %s ...", c.VHost)
			}}),
		command(a, ctl.Verb{Use: "list_bindings [COLUMN...]", Short: "bindings list", Args: columns, Example: "brokerctl list_bindings -q source_name destination_name routing_key",
			Run: func(c *ctl.Call) error {
				fetch := c.BindingPages(&adminv1.ListBindingsRequest{Vhost: c.VHost})
				if c.Tool != "" {
					fetch = ctl.Chained(defaultBindings(c.QueuePages(&adminv1.ListQueuesRequest{Vhost: c.VHost})), fetch)
				}
				return rabbitList(c, rabbitBindingColumns, []string{"source_name", "source_kind", "destination_name", "destination_kind", "routing_key", "arguments"},
					fetch, "Listing bindings for vhost %s...", c.VHost)
			}}),
		command(a, ctl.Verb{Use: "list_connections [COLUMN...]", Short: "connections list", Args: columns, Example: "brokerctl list_connections user peer_host peer_port state",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, rabbitConnectionColumns, []string{"user", "peer_host", "peer_port", "state"},
					c.ConnectionPages(&adminv1.ListConnectionsRequest{Vhost: c.ChosenVHost()}), "Listing connections ...")
			}}),
		command(a, listAMQP10Connections(columns)),
		command(a, listProtocolConnections("MQTT", "client_id", columns)),
		command(a, listProtocolConnections("Web MQTT", "client_id", columns)),
		command(a, listProtocolConnections("STOMP", "session_id", columns)),
		command(a, listProtocolConnections("Web STOMP", "session_id", columns)),
		command(a, ctl.Verb{Use: "list_channels [COLUMN...]", Short: "channels list", Args: columns, Example: "brokerctl list_channels connection number consumer_count",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, rabbitChannelColumns, []string{"pid", "user", "consumer_count", "messages_unacknowledged"},
					c.ChannelPages(&adminv1.ListChannelsRequest{Vhost: c.ChosenVHost()}), "Listing channels ...")
			}}),
		command(a, ctl.Verb{Use: "list_consumers [COLUMN...]", Short: "consumers list", Args: columns, Example: "brokerctl list_consumers queue_name consumer_tag",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, rabbitConsumerColumns, []string{"queue_name", "channel_pid", "consumer_tag", "ack_required", "prefetch_count", "active", "arguments"},
					c.ConsumerPages(&adminv1.ListConsumersRequest{Vhost: c.VHost}), "Listing consumers in vhost %s ...", c.VHost)
			}}),
		command(a, ctl.Verb{Use: "list_users", Short: "users list", Example: "brokerctl list_users -q",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, rabbitUserColumns, []string{"user", "tags"}, c.UserPages(&adminv1.ListUsersRequest{}), "Listing users ...")
			}}),
		command(a, ctl.Verb{Use: "list_vhosts [COLUMN...]", Short: "vhosts list", Args: columns, Example: "brokerctl list_vhosts -s name",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, rabbitVHostColumns, []string{"name"}, c.VHostPages(&adminv1.ListVHostsRequest{}), "Listing vhosts ...")
			}}),
		command(a, ctl.Verb{Use: "list_permissions", Short: "permissions list", Example: "brokerctl list_permissions -p /",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, ctl.PermissionColumns, []string{"user", "configure", "write", "read"},
					c.PermissionPages(&adminv1.ListPermissionsRequest{Vhost: c.VHost}), "Listing permissions for vhost \"%s\" ...", c.VHost)
			}}),
		command(a, ctl.Verb{Use: "list_user_permissions USER", Short: "permissions list USER", Args: ctl.AtMost(1, "one user"), Example: "brokerctl list_user_permissions guest",
			Run: func(c *ctl.Call) error {
				if err := c.Need("USER"); err != nil {
					return err
				}
				user := c.Args[0]
				c.Args = nil
				return rabbitList(c, ctl.PermissionColumns, []string{"vhost", "configure", "write", "read"},
					c.PermissionPages(&adminv1.ListPermissionsRequest{User: user}), "Listing permissions for user \"%s\" ...", user)
			}}),
		command(a, ctl.Verb{Use: "list_topic_permissions", Short: "permissions topic list", Example: "brokerctl list_topic_permissions -p /",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, ctl.TopicPermissionColumns, []string{"user", "exchange", "write", "read"},
					c.TopicPermissionPages(&adminv1.ListTopicPermissionsRequest{Vhost: c.VHost}), "Listing topic permissions for vhost \"%s\" ...", c.VHost)
			}}),
		command(a, ctl.Verb{Use: "list_user_topic_permissions USER", Short: "permissions topic list USER", Args: ctl.AtMost(1, "one user"), Example: "brokerctl list_user_topic_permissions app",
			Run: func(c *ctl.Call) error {
				if err := c.Need("USER"); err != nil {
					return err
				}
				user := c.Args[0]
				c.Args = nil
				c.NoHeaders = c.NoHeaders || c.Format == output.TSV // RabbitMQ prints none here
				return rabbitList(c, ctl.TopicPermissionColumns, []string{"vhost", "exchange", "write", "read"},
					c.TopicPermissionPages(&adminv1.ListTopicPermissionsRequest{User: user}), "Listing topic permissions for user \"%s\" ...", user)
			}}),
		command(a, ctl.Verb{Use: "list_policies", Short: "policies list --operator=false", Example: "brokerctl list_policies -p /",
			Run: func(c *ctl.Call) error { return rabbitPolicies(c, false, "Listing policies for vhost \"%s\" ...") }}),
		command(a, ctl.Verb{Use: "list_operator_policies", Short: "policies list --operator", Example: "brokerctl list_operator_policies",
			Run: func(c *ctl.Call) error {
				return rabbitPolicies(c, true, "Listing operator policy overrides for vhost \"%s\" ...")
			}}),
		command(a, ctl.Verb{Use: "list_parameters", Short: "parameters list", Example: "brokerctl list_parameters",
			Run: listParameters}),
		command(a, ctl.Verb{Use: "list_global_parameters", Short: "parameters list --global", Example: "brokerctl list_global_parameters",
			Run: func(c *ctl.Call) error {
				return rabbitList(c, ctl.ParameterColumns, []string{"name", "value"},
					c.ParameterPages(&adminv1.ListParametersRequest{Global: true}).Where(isGlobal), "Listing global runtime parameters ...")
			}}),
	}
}

// defaultBindings lists the implicit bindings of the default exchange, as RabbitMQ's tools do.
func defaultBindings(queues ctl.Fetcher[*adminv1.Queue]) ctl.Fetcher[*adminv1.Binding] {
	return ctl.FlatMap(queues, func(q *adminv1.Queue) []*adminv1.Binding {
		return []*adminv1.Binding{{Vhost: q.GetVhost(), Destination: q.GetName(), RoutingKey: q.GetName()}}
	})
}

// rabbitListQueues lists all queues, or only those whose leader can be reached, or cannot.
func rabbitListQueues(c *ctl.Call, online, offline bool) error {
	r := &adminv1.ListQueuesRequest{Vhost: c.VHost, LocalOnly: c.Bool("local")}
	fetch := c.QueuePages(r)
	if online != offline {
		fetch = fetch.Where(func(q *adminv1.Queue) bool {
			return (q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN) == offline
		})
	}
	if err := say(c, "Timeout: 60.0 seconds ..."); err != nil {
		return err
	}
	return rabbitList(c, rabbitQueueColumns, []string{"name", "messages"}, fetch, "Listing queues for vhost %s ...", c.VHost)
}

func rabbitPolicies(c *ctl.Call, operator bool, heading string) error {
	return rabbitList(c, rabbitPolicyColumns, []string{"vhost", "name", "pattern", "apply-to", "definition", "priority"},
		c.PolicyPages(&adminv1.ListPoliciesRequest{Vhost: c.VHost, Operator: &operator}), heading, c.VHost)
}

// isGlobal tells global parameters from the limits of users, which have no virtual host either.
func isGlobal(p *adminv1.Parameter) bool { return p.GetComponent() == "" }

func listMatchingPolicies(a *ctl.App) *cobra.Command {
	return change(a, "list_policies_that_match", "the policies that match a queue or exchange, highest priority first",
		"brokerctl list_policies_that_match orders", "Listing policies that match %s ...", []string{"NAME"},
		func(c *ctl.Call) error {
			found, err := matchingPolicies(c, c.Args[0])
			if err != nil {
				return err
			}
			if c.Format != output.JSON {
				c.Args = nil
				return rabbitList(c, rabbitPolicyColumns, []string{"vhost", "name", "pattern", "apply-to", "definition", "priority"}, ctl.OnePage(found), "")
			}
			policies := []output.Object{}
			for _, p := range found {
				policies = append(policies, rabbitPolicyColumns.Object(p))
			}
			return c.Show(output.Object{{Name: "result", Value: "ok"}, {Name: "policies", Value: policies}})
		}, func(fs *pflag.FlagSet) { fs.String("object-type", "queue", "queue or exchange") })
}

func matchingPolicies(c *ctl.Call, name string) (found []*adminv1.Policy, _ error) {
	targets := []string{"all", "exchanges"}
	if kind := c.Text("object-type"); kind == "queue" {
		r, err := c.Queues().GetQueue(c.Ctx, &adminv1.GetQueueRequest{Vhost: c.VHost, Name: name})
		if err != nil {
			return nil, err
		}
		targets = []string{"all", "queues", r.GetQueue().GetType() + "_queues"}
	} else if kind != "exchange" {
		return nil, ctl.Usagef("--object-type %q is none of queue and exchange", kind)
	}
	_, err := c.PolicyPages(&adminv1.ListPoliciesRequest{Vhost: c.VHost, Operator: new(bool)}).Each(func(p *adminv1.Policy) error {
		pattern, err := pcre.Compile(p.GetPattern()) // the node ignores one that does not compile
		if err == nil && slices.Contains(targets, p.GetApplyTo()) && pattern.MatchString(name) {
			found = append(found, p)
		}
		return nil
	})
	slices.SortStableFunc(found, func(p, q *adminv1.Policy) int { return cmp.Compare(q.GetPriority(), p.GetPriority()) })
	return found, err
}
