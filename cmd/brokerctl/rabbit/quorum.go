package rabbit

import (
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// quorumStatusColumns are named as rabbitmq-queues names them.
var quorumStatusColumns = output.Columns[*adminv1.Member]{
	{Name: "Node Name", Get: func(m *adminv1.Member) any { return ctl.RabbitNodeName(m.GetNode()) }},
	{Name: "Raft State", Get: func(m *adminv1.Member) any {
		if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED {
			return "noproc"
		}
		return ctl.Enum(m.GetRole().String(), "MEMBER_ROLE_")
	}},
	{Name: "Membership", Get: func(m *adminv1.Member) any {
		if m.GetVoter() {
			return "voter"
		}
		return "promotable"
	}},
	{Name: "Last Log Index", Get: func(m *adminv1.Member) any { return m.GetLastIndex() }},
	{Name: "Last Applied", Get: func(m *adminv1.Member) any { return m.GetAppliedIndex() }},
	{Name: "Commit Index", Get: func(m *adminv1.Member) any { return m.GetCommitIndex() }},
	{Name: "Snapshot Index", Get: func(m *adminv1.Member) any { return m.GetSnapshotIndex() }},
	{Name: "Term", Get: func(m *adminv1.Member) any { return m.GetTerm() }},
}

// resultColumns are those of grow and shrink.
var resultColumns = output.Columns[*adminv1.ChangedMembers]{
	{Name: "vhost", Get: func(q *adminv1.ChangedMembers) any { return q.GetVhost() }},
	{Name: "name", Get: func(q *adminv1.ChangedMembers) any { return q.GetName() }},
	{Name: "size", Get: func(q *adminv1.ChangedMembers) any { return len(q.GetMembers()) }},
	{Name: "result", Get: func(q *adminv1.ChangedMembers) any {
		if q.GetError() != "" {
			return "error: " + q.GetError()
		}
		return "ok"
	}},
}

// rabbitQuorum are the commands of rabbitmq-queues about the members of quorum queues, and those of
// rabbitmq-streams that do the same for streams.
func rabbitQuorum(a *ctl.App) []*cobra.Command {
	member := func(kind adminv1.MemberChange) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			node, err := nodeNamed(c, c.Args[1])
			if err != nil {
				return err
			}
			_, err = c.MemberService().ChangeMembers(c.Long(), &adminv1.ChangeMembersRequest{Change: kind, Vhost: c.VHost, Name: c.Args[0], Node: node})
			return err
		}
	}
	patterns := func(fs *pflag.FlagSet) {
		fs.String("vhost-pattern", "", "only queues of virtual hosts whose name matches this regular expression (RE2)")
		fs.String("queue-pattern", "", "only queues whose name matches this regular expression (RE2)")
		fs.Bool("errors-only", false, "print only queues that could not be changed")
	}
	many := func(c *ctl.Call, node string, r *adminv1.ChangeMembersRequest) (err error) {
		if r.Count == 0 {
			if r.Node, err = nodeNamed(c, node); err != nil {
				return err
			}
		}
		r.VhostRegex, r.NameRegex = c.Text("vhost-pattern"), c.Text("queue-pattern")
		return ctl.ChangeMany(c, r, resultColumns)
	}
	grow := func(c *ctl.Call, count uint32) error {
		if c.Args[1] != "all" && c.Args[1] != "even" {
			return ctl.Usagef("strategy %q is none of all and even", c.Args[1])
		}
		return many(c, c.Args[0], &adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Even: c.Args[1] == "even", Count: count})
	}
	return []*cobra.Command{
		change(a, "add_member", "queues add-member", "brokerctl add_member orders node3", "Adding a replica for queue %s on node %s...",
			[]string{"QUEUE", "NODE"}, member(adminv1.MemberChange_MEMBER_CHANGE_ADD), ignoredOptions("membership")),
		change(a, "delete_member", "queues remove-member", "brokerctl delete_member orders node3", "Removing a replica of queue %s on node %s...",
			[]string{"QUEUE", "NODE"}, member(adminv1.MemberChange_MEMBER_CHANGE_REMOVE)),
		change(a, "add_replica", "queues add-member", "brokerctl add_replica clicks node3", "Adding a replica for stream %s on node %s...",
			[]string{"STREAM", "NODE"}, member(adminv1.MemberChange_MEMBER_CHANGE_ADD)),
		change(a, "delete_replica", "queues remove-member", "brokerctl delete_replica clicks node3", "Removing a replica of queue %s on node %s...",
			[]string{"STREAM", "NODE"}, member(adminv1.MemberChange_MEMBER_CHANGE_REMOVE)),
		change(a, "grow", "queues grow", "brokerctl grow node3 all --queue-pattern '^orders'", "Growing quorum queues on %s...", []string{"NODE", "STRATEGY"},
			func(c *ctl.Call) error { return grow(c, 0) }, patterns, ignoredOptions("membership")),
		change(a, "grow_to_count", "queues grow, on as many nodes as it takes", "brokerctl grow_to_count 3 all", "Growing quorum queues to %s members...",
			[]string{"COUNT", "STRATEGY"}, func(c *ctl.Call) error {
				count, err := strconv.ParseUint(c.Args[0], 10, 16)
				if err != nil || count == 0 {
					return ctl.Usagef("%q is no number of members", c.Args[0])
				}
				return grow(c, uint32(count))
			}, patterns, ignoredOptions("membership")),
		change(a, "shrink", "queues shrink", "brokerctl shrink node3", "Shrinking quorum queues on %s...", []string{"NODE"},
			func(c *ctl.Call) error {
				return many(c, c.Args[0], &adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE})
			}, patterns),
		change(a, "quorum_status", "queues members", "brokerctl quorum_status orders", "Status of quorum queue %s ...", []string{"QUEUE"},
			func(c *ctl.Call) error { return ctl.List(c, quorumStatusColumns, c.MembersOf(c.Args[0])) }),
		change(a, "transfer_leadership", "queues transfer-leadership", "brokerctl transfer_leadership orders node2", "Transferring the leadership of queue %s to node %s...",
			[]string{"QUEUE", "NODE"}, func(c *ctl.Call) error {
				node, err := nodeNamed(c, c.Args[1])
				if err != nil {
					return err
				}
				_, err = c.MemberService().TransferLeadership(c.Long(), &adminv1.TransferLeadershipRequest{Vhost: c.VHost, Name: c.Args[0], Node: node})
				return err
			}),
	}
}
