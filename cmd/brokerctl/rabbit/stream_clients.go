package rabbit

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// streamClientRow is a publisher, a subscription or a group of the stream protocol, by column.
type streamClientRow map[string]any

var rabbitStreamConnectionColumns = renamed(rabbitConnectionColumns, map[string]string{"name": "conn_name", "state": "connection_state", "timeout": "heartbeat"},
	output.Column[*adminv1.Connection]{Name: "subscriptions", Get: func(n *adminv1.Connection) any { return len(n.GetSubscriptions()) }})

// rabbitStreamClients are the commands of rabbitmq-streams that list clients.
func rabbitStreamClients(a *ctl.App) []*cobra.Command {
	listing := func(what, short string, run func(*ctl.Call) error) ctl.Verb {
		return ctl.Verb{Use: "list_stream_" + what + " [COLUMN...]", Short: short, Example: "brokerctl list_stream_" + what, Args: cobra.ArbitraryArgs, Run: run}
	}
	members := listing("group_consumers", "list the members of a group with a single active consumer", listGroupMembers)
	members.Example += " --stream events --reference billing"
	members.Flags = func(fs *pflag.FlagSet) {
		fs.String("stream", "", "name of the stream")
		fs.String("reference", "", "name of the group")
	}
	return []*cobra.Command{
		command(a, listing("connections", "list the connections of the stream protocol", func(c *ctl.Call) error {
			return rabbitList(c, rabbitStreamConnectionColumns, []string{"node", "conn_name"}, streamConnections(c, ""), "Listing stream connections ...")
		})),
		command(a, listing("publishers", "list the publishers of the stream protocol", func(c *ctl.Call) error {
			return listStreamClients(c, "publishers", streamPublisherRows,
				"publisher_id stream reference messages_published messages_confirmed messages_errored", "connection_pid", "node")
		})),
		command(a, listing("consumers", "list the consumers of the stream protocol", func(c *ctl.Call) error {
			return listStreamClients(c, "consumers", subscriptionRows,
				"subscription_id stream messages_consumed offset offset_lag credits active activity_status properties", "connection_pid", "node")
		})),
		command(a, listing("consumer_groups", "list the groups with a single active consumer", func(c *ctl.Call) error {
			return listStreamClients(c, "consumer groups", consumerGroupRows, "stream reference partition_index consumers")
		})),
		command(a, members),
	}
}

// streamConnections fetches all connections of the stream protocol as one page, because a group
// may span pages.
func streamConnections(c *ctl.Call, vhost string) ctl.Fetcher[*adminv1.Connection] {
	fetch := c.ConnectionPages(&adminv1.ListConnectionsRequest{Vhost: vhost, StreamsOnly: true})
	return func(string) (all ctl.Page[*adminv1.Connection], _ error) {
		for {
			p, err := fetch(all.Next)
			// An older node ignores streams_only.
			p.Items = slices.DeleteFunc(p.Items, func(n *adminv1.Connection) bool { return n.GetProtocol() != "stream" })
			all.Items, all.Next, all.Unreachable = append(all.Items, p.Items...), p.Next, append(all.Unreachable, p.Unreachable...)
			if err != nil || p.Next == "" {
				return all, err
			}
		}
	}
}

// listStreamClients prints rows with the columns in defaults, and offers more.
func listStreamClients(c *ctl.Call, what string, rows func([]*adminv1.Connection) []streamClientRow, defaults string, more ...string) error {
	var columns output.Columns[streamClientRow]
	for _, name := range append(strings.Fields(defaults), more...) {
		columns = append(columns, output.Column[streamClientRow]{Name: name, Get: func(r streamClientRow) any { return r[name] }})
	}
	return rabbitList(c, columns, strings.Fields(defaults), func(string) (ctl.Page[streamClientRow], error) {
		p, err := streamConnections(c, c.VHost)("")
		return ctl.Page[streamClientRow]{Items: rows(p.Items), Unreachable: p.Unreachable}, err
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

func listGroupMembers(c *ctl.Call) error {
	stream, reference := c.Text("stream"), c.Text("reference")
	if stream == "" || reference == "" {
		return ctl.Usagef("--stream and --reference must name the group")
	}
	return listStreamClients(c, "group consumers", func(connections []*adminv1.Connection) []streamClientRow {
		return slices.DeleteFunc(subscriptionRows(connections), func(r streamClientRow) bool { return r["stream"] != stream || r["reference"] != reference })
	}, "subscription_id connection_name state")
}
