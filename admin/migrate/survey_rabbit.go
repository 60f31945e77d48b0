package migrate

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/release"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// With disable_stats, RabbitMQ answers from its tables and queue processes instead of its
// statistics. Lists are then complete, and the counts of classic queues are exact. The counts of
// quorum queues are still up to quorumLag old.
const (
	liveQueues      = "queues?disable_stats=true&enable_queue_totals=true"
	liveConnections = "connections?disable_stats=true"
	liveExchanges   = "exchanges?disable_stats=true"
)

// arguments is a field table in JSON.
type arguments wire.Table

func (a *arguments) UnmarshalJSON(b []byte) error {
	t, err := definitions.ParseArguments(b)
	*a = arguments(t)
	return err
}

// declaration has the fields that RabbitMQ lists for both queues and exchanges.
type declaration struct {
	name
	Type       string
	Durable    bool
	AutoDelete bool `json:"auto_delete"`
	Arguments  arguments
	assignment
}

// survey reads all vhosts of RabbitMQ. It reads the clients before the queues, so that the counts
// include what a client published before it left.
func (m *management) survey(ctx context.Context) (v *survey, err error) {
	err = m.atAnyNode(func() (err error) {
		v, err = m.surveyNode(ctx)
		return err
	})
	return v, err
}

func (m *management) surveyNode(ctx context.Context) (*survey, error) {
	v := &survey{queues: make(map[name]*queueInfo), exchanges: make(map[name]*wire.ExchangeDeclare), delayed: make(map[name]int64)}
	v.rules.live, v.rules.sampled = make(map[object]assignment), make(map[object]assignment)
	for _, read := range []func(context.Context, *survey) error{
		m.readClients, m.readBindings, m.readExchanges, m.readQueues, m.readConsumers, m.readPolicies, m.readVHosts, m.readCluster,
		m.readDeprecations,
	} {
		if err := read(ctx, v); err != nil {
			return nil, err
		}
	}
	v.resolveAll()
	aliasStandIns(v.queues)
	return v, nil
}

// statistics is get for a list that RabbitMQ refuses if its statistics are switched off.
func (m *management) statistics(ctx context.Context, path string, answer any) error {
	if err := m.get(ctx, path, answer); !refused(err, http.StatusBadRequest) {
		return err
	}
	return nil
}

// readCluster identifies the cluster, and finds the nodes that are stopped or cut off. The other
// lists omit their clients, transient queues and delayed messages.
func (m *management) readCluster(ctx context.Context, v *survey) error {
	var id struct{ Value maybe[string] }
	if err := m.get(ctx, "global-parameters/internal_cluster_id", &id); err != nil && !refused(err, http.StatusNotFound) {
		return err
	}
	v.cluster = id.Value.value
	var nodes []struct {
		Name    string
		Running maybe[bool]
		Memory  maybe[bool]     `json:"mem_alarm"`
		Disk    maybe[bool]     `json:"disk_free_alarm"`
		Plugins maybe[[]string] `json:"enabled_plugins"`
	}
	err := m.statistics(ctx, "nodes?columns=name,running,enabled_plugins,mem_alarm,disk_free_alarm", &nodes)
	for _, n := range nodes {
		if n.Running.known && !n.Running.value {
			v.down = append(v.down, n.Name)
		}
		if n.Memory.value || n.Disk.value {
			v.alarmed = append(v.alarmed, n.Name)
		}
		v.rules.Plugins = append(v.rules.Plugins, n.Plugins.value...)
		if slices.Contains(n.Plugins.value, "rabbitmq_message_deduplication") {
			v.rules.Deduplicates = true
		}
	}
	return err
}

// readDeprecations finds the deprecated features that the operator has switched on or off.
func (m *management) readDeprecations(ctx context.Context, v *survey) error {
	if v.rules.Before(4, 0) {
		return nil
	}
	var rows []struct{ Name, State string }
	if err := m.get(ctx, "deprecated-features", &rows); err != nil && !refused(err, http.StatusNotFound) {
		return err
	}
	v.rules.Permits = make(map[string]bool)
	for _, row := range rows {
		if row.State != "" {
			v.rules.Permits[row.Name] = row.State == "permitted"
		}
	}
	return nil
}

func (m *management) readVHosts(ctx context.Context, v *survey) error {
	var rows []struct {
		Name string
		Type maybe[string] `json:"default_queue_type"`
	}
	err := m.get(ctx, "vhosts?disable_stats=true&columns=name,default_queue_type", &rows)
	v.defaultTypes = make(map[string]string)
	for _, row := range rows {
		kind := row.Type.value
		if kind != meta.TypeQuorum && kind != meta.TypeStream { // such as "undefined"
			kind = meta.TypeClassic
		}
		v.defaultTypes[row.Name] = kind
	}
	return err
}

func (m *management) readQueues(ctx context.Context, v *survey) error {
	var sampled, live []struct {
		declaration
		Exclusive           maybe[bool]
		Members, Online     maybe[[]string]
		State, Node         maybe[string]
		Messages, Consumers maybe[int64]
		Ready               maybe[int64]            `json:"messages_ready"`
		Unacked             maybe[int64]            `json:"messages_unacknowledged"`
		Bytes               maybe[int64]            `json:"message_bytes_ready"`
		Stats               maybe[map[string]int64] `json:"message_stats"`
	}
	if err := m.get(ctx, "queues?columns=vhost,name,type,durable,auto_delete,exclusive,arguments,messages,messages_ready,consumers,"+
		"message_bytes_ready,policy,operator_policy,message_stats.get_empty,message_stats.ack,message_stats.deliver_no_ack,"+
		"message_stats.get_no_ack", &sampled); err != nil {
		return err
	}
	if err := m.get(ctx, liveQueues, &live); err != nil {
		return err
	}
	sampledCounts := make(map[name][2]int64)
	// A queue that is down may be only in the first list, and a new one only in the second.
	for _, row := range append(sampled, live...) {
		if v.queues[row.name] != nil {
			continue
		}
		q := &queueInfo{kind: row.Type, bytes: row.Bytes.value, weighed: row.Ready.value,
			consumers: -1, emptyGets: row.Stats.value["get_empty"],
			QueueDeclare: wire.QueueDeclare{Queue: row.Name, Durable: row.Durable, Exclusive: row.Exclusive.value,
				AutoDelete: row.AutoDelete, Arguments: wire.Table(row.Arguments)}}
		q.worked = row.Stats.value["ack"]+row.Stats.value["deliver_no_ack"]+row.Stats.value["get_no_ack"] > 0
		if row.Consumers.known {
			q.consumers = row.Consumers.value
		}
		if q.stream() {
			q.messages, q.counted, q.hearsay = row.Messages.value, row.Messages.known, true
		}
		v.rules.sampled[object{name: row.name}] = row.assignment
		sampledCounts[row.name] = [2]int64{row.Messages.value, row.Ready.value}
		v.queues[row.name] = q
	}
	for _, row := range live {
		q := v.queues[row.name]
		if row.Policy.known || row.Effective != nil || !unavailable[row.State.value] {
			v.rules.live[object{name: row.name}] = row.assignment
		}
		if q.replicas = row.Online.value; q.stream() {
			continue
		}
		minority := row.Members.known && row.Online.known && 2*len(row.Online.value) <= len(row.Members.value)
		q.down = minority || unavailable[row.State.value]
		q.counted = row.Messages.known && !q.down
		q.policy, q.messages, q.ready, q.unacked = row.Policy.value, row.Messages.value, row.Ready.value, row.Unacked.value
		if q.kind == meta.TypeQuorum && !native10(v.version) && row.Node.value != v.node { // 3.x knows only its own leaders' counts
			q.hearsay, q.messages, q.ready = true, max(q.messages, sampledCounts[row.name][0]), max(q.ready, sampledCounts[row.name][1])
		}
	}
	return nil
}

// unavailable are the states in which a queue's counts mean nothing.
var unavailable = map[string]bool{"down": true, "crashed": true, "stopped": true, "minority": true}

func (m *management) readExchanges(ctx context.Context, v *survey) error {
	var rows []struct {
		declaration
		Internal bool
		Delayed  maybe[int64] `json:"messages_delayed"`
	}
	err := m.get(ctx, liveExchanges, &rows)
	for _, x := range rows {
		v.exchanges[x.name] = &wire.ExchangeDeclare{Exchange: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete,
			Internal: x.Internal, Arguments: wire.Table(x.Arguments)}
		v.rules.live[object{x.name, true}] = x.assignment
		if x.Type == exchange.Delayed {
			v.delayed[x.name] = x.Delayed.value
		}
	}
	return err
}

func (m *management) readBindings(ctx context.Context, v *survey) error {
	var rows []struct {
		VHost, Source, Destination string
		Type                       string `json:"destination_type"`
		Key                        string `json:"routing_key"`
		Arguments                  arguments
	}
	err := m.get(ctx, "bindings", &rows)
	for _, b := range rows {
		if b.Source != sealExchange || !isOwn(b.Key) {
			v.bindings = append(v.bindings, binding{b.VHost, b.Source, b.Destination, b.Key, b.Type == "exchange", wire.Table(b.Arguments)})
		}
	}
	return err
}

// readClients lists the connections. One whose channels are not all in the statistics may have
// published, and has the role unknown.
func (m *management) readClients(ctx context.Context, v *survey) error {
	var live, sampled []connection
	var channels []struct {
		Connection maybe[name]             `json:"connection_details"`
		Consumers  maybe[int64]            `json:"consumer_count"`
		Stats      maybe[map[string]int64] `json:"message_stats"`
	}
	var overview struct {
		Rates   string `json:"rates_mode"`
		Version string `json:"rabbitmq_version"`
		Node    string
	}
	if err := m.get(ctx, liveConnections, &live); err != nil {
		return err
	}
	if err := m.get(ctx, "overview?columns=node,rates_mode,rabbitmq_version", &overview); err != nil {
		return err
	}
	if err := m.statistics(ctx, "connections?columns=name,vhost,user,protocol,channels,client_properties", &sampled); err != nil {
		return err
	}
	if err := m.statistics(ctx, "channels?columns=name,connection_details.name,consumer_count,message_stats.publish", &channels); err != nil {
		return err
	}
	v.node, v.version = overview.Node, overview.Version
	if release.Rabbit43(v.version) {
		tracked, unfound, err := m.readTracked(ctx, slices.Concat(sampled, live))
		if err != nil {
			return err
		}
		live = append(live, tracked...)
		if unfound > 0 {
			v.clients = append(v.clients, unlisted(unfound))
		}
	}
	counted, published, consumers := make(map[string]int), make(map[string]int64), make(map[string]int64)
	for _, ch := range channels {
		if of := ch.Connection.value.Name; ch.Consumers.known {
			counted[of]++
			published[of] += ch.Stats.value["publish"]
			consumers[of] += ch.Consumers.value
		}
	}
	listed := make(map[string]bool)
	for _, c := range append(sampled, live...) { // not every protocol's connections are in live
		repeated, properties := listed[c.Name], c.Properties.value
		if listed[c.Name] = true; repeated || isOwn(c.User.value) || isOwn(properties.Name) {
			continue
		}
		client := &adminv1.MigrationClient{Vhost: c.VHost.value, Name: c.Name, User: c.User.value, Protocol: c.Protocol.value,
			Client: cmp.Or(properties.Name, properties.Product), Role: roleIdle}
		switch {
		case published[c.Name] > 0:
			client.Role = rolePublisher
		case !strings.HasPrefix(client.Protocol, "AMQP 0-") || !c.Channels.known || counted[c.Name] < c.Channels.value || overview.Rates == "none":
			client.Role = roleUnknown
		case consumers[c.Name] > 0:
			client.Role = roleConsumer
		}
		v.clients = append(v.clients, client)
	}
	return nil
}

func (m *management) readConsumers(ctx context.Context, v *survey) error {
	var rows []struct {
		Queue     name
		Tag       string `json:"consumer_tag"`
		Exclusive bool
		Channel   maybe[struct {
			Connection string `json:"connection_name"`
		}] `json:"channel_details"`
	}
	err := m.statistics(ctx, "consumers?columns=queue,consumer_tag,exclusive,channel_details.connection_name", &rows)
	for _, c := range rows {
		if q := v.queues[c.Queue]; q != nil && !isOwn(c.Tag) {
			q.clients, q.exclusiveConsumer = append(q.clients, cmp.Or(c.Channel.value.Connection, c.Tag)), c.Exclusive
		}
	}
	return err
}
