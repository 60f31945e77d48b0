package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// streamClientRow is a publisher, a subscription or a group of the stream protocol, by column.
type streamClientRow map[string]any

var rabbitStreamConnectionColumns = renamed(rabbitConnectionColumns, map[string]string{"name": "conn_name", "state": "connection_state", "timeout": "heartbeat"},
	output.Column[*adminv1.Connection]{Name: "subscriptions", Get: func(n *adminv1.Connection) any { return len(n.GetSubscriptions()) }})

// rabbitStreamClients are the commands of rabbitmq-streams that list clients.
func (a *app) rabbitStreamClients() []*cobra.Command {
	command := func(what, short string, run func(*call) error) verb {
		return verb{use: "list_stream_" + what + " [COLUMN...]", short: short, example: "brokerctl list_stream_" + what, args: cobra.ArbitraryArgs, run: run}
	}
	members := command("group_consumers", "list the members of a group with a single active consumer", (*call).listGroupMembers)
	members.example += " --stream events --reference billing"
	members.flags = func(fs *pflag.FlagSet) {
		fs.String("stream", "", "name of the stream")
		fs.String("reference", "", "name of the group")
	}
	return []*cobra.Command{
		a.rabbit(command("connections", "list the connections of the stream protocol", func(c *call) error {
			return rabbitList(c, rabbitStreamConnectionColumns, []string{"node", "conn_name"}, c.streamConnections(""), "Listing stream connections ...")
		})),
		a.rabbit(command("publishers", "list the publishers of the stream protocol", func(c *call) error {
			return c.listStreamClients("publishers", streamPublisherRows,
				"publisher_id stream reference messages_published messages_confirmed messages_errored", "connection_pid", "node")
		})),
		a.rabbit(command("consumers", "list the consumers of the stream protocol", func(c *call) error {
			return c.listStreamClients("consumers", subscriptionRows,
				"subscription_id stream messages_consumed offset offset_lag credits active activity_status properties", "connection_pid", "node")
		})),
		a.rabbit(command("consumer_groups", "list the groups with a single active consumer", func(c *call) error {
			return c.listStreamClients("consumer groups", consumerGroupRows, "stream reference partition_index consumers")
		})),
		a.rabbit(members),
	}
}

// streamConnections fetches all connections of the stream protocol as one page, because a group
// may span pages.
func (c *call) streamConnections(vhost string) fetcher[*adminv1.Connection] {
	fetch := c.connectionPages(&adminv1.ListConnectionsRequest{Vhost: vhost, StreamsOnly: true})
	return func(string) (all page[*adminv1.Connection], _ error) {
		for {
			p, err := fetch(all.next)
			// An older node ignores streams_only.
			p.items = slices.DeleteFunc(p.items, func(n *adminv1.Connection) bool { return n.GetProtocol() != "stream" })
			all.items, all.next, all.unreachable = append(all.items, p.items...), p.next, append(all.unreachable, p.unreachable...)
			if err != nil || p.next == "" {
				return all, err
			}
		}
	}
}

// listStreamClients prints rows with the columns in defaults, and offers more.
func (c *call) listStreamClients(what string, rows func([]*adminv1.Connection) []streamClientRow, defaults string, more ...string) error {
	var columns output.Columns[streamClientRow]
	for _, name := range append(strings.Fields(defaults), more...) {
		columns = append(columns, output.Column[streamClientRow]{Name: name, Get: func(r streamClientRow) any { return r[name] }})
	}
	return rabbitList(c, columns, strings.Fields(defaults), func(string) (page[streamClientRow], error) {
		p, err := c.streamConnections(c.vhost)("")
		return page[streamClientRow]{items: rows(p.items), unreachable: p.unreachable}, err
	}, "Listing stream %s ...", what)
}

func streamPublisherRows(connections []*adminv1.Connection) (rows []streamClientRow) {
	for _, n := range connections {
		for _, p := range n.GetPublishers() {
			rows = append(rows, streamClientRow{"connection_pid": n.GetName(), "node": n.GetNode(), "publisher_id": p.GetId(),
				"stream": p.GetStream(), "reference": p.GetReference(), "messages_published": p.GetPublished(),
				"messages_confirmed": p.GetConfirmed(), "messages_errored": p.GetRefused()})
		}
	}
	return rows
}

// subscriptionRows gives only the members of groups a reference and a state.
func subscriptionRows(connections []*adminv1.Connection) (rows []streamClientRow) {
	for _, n := range connections {
		for _, s := range n.GetSubscriptions() {
			properties := make(map[string]any)
			for name, value := range s.GetProperties() {
				properties[name] = value
			}
			status := strings.ToLower(strings.TrimPrefix(s.GetActivity().String(), "CONSUMER_ACTIVITY_"))
			r := streamClientRow{"connection_pid": n.GetName(), "connection_name": n.GetName(), "node": n.GetNode(),
				"subscription_id": s.GetId(), "stream": s.GetStream(), "messages_consumed": s.GetDelivered(),
				"offset": max(1, s.GetNextOffset()) - 1, "offset_lag": "", "credits": s.GetCredits(), "properties": properties,
				"active": status != "waiting", "activity_status": status, "partition_index": s.GetPartitionIndex()}
			if s.Lag != nil {
				r["offset_lag"] = s.GetLag()
			}
			if status != "up" {
				r["reference"], r["state"] = properties["name"], strings.TrimPrefix(status, "single_")+" (connected)"
			}
			rows = append(rows, r)
		}
	}
	return rows
}

func consumerGroupRows(connections []*adminv1.Connection) (groups []streamClientRow) {
	members := slices.DeleteFunc(subscriptionRows(connections), func(r streamClientRow) bool { return r["reference"] == nil })
	byGroup := func(a, b streamClientRow) int {
		return cmp.Or(cmp.Compare(a["stream"].(string), b["stream"].(string)), cmp.Compare(a["reference"].(string), b["reference"].(string)))
	}
	slices.SortFunc(members, byGroup)
	first := 0
	for i, r := range members {
		if i == 0 || byGroup(members[first], r) != 0 {
			groups, first = append(groups, r), i
		}
		members[first]["consumers"] = i - first + 1
	}
	return groups
}

func (c *call) listGroupMembers() error {
	stream, reference := c.text("stream"), c.text("reference")
	if stream == "" || reference == "" {
		return usagef("--stream and --reference must name the group")
	}
	return c.listStreamClients("group consumers", func(connections []*adminv1.Connection) []streamClientRow {
		return slices.DeleteFunc(subscriptionRows(connections), func(r streamClientRow) bool { return r["stream"] != stream || r["reference"] != reference })
	}, "subscription_id connection_name state")
}
