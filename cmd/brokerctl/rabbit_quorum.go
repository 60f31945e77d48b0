package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client/output"
)

// quorumStatusColumns are named as rabbitmq-queues names them.
var quorumStatusColumns = output.Columns[*adminv1.Member]{
	{Name: "Node Name", Get: func(m *adminv1.Member) any { return rabbitNodeName(m.GetNode()) }},
	{Name: "Raft State", Get: func(m *adminv1.Member) any {
		if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED {
			return "noproc"
		}
		return enum(m.GetRole().String(), "MEMBER_ROLE_")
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
func (a *app) rabbitQuorum() []*cobra.Command {
	change := func(kind adminv1.MemberChange) func(*call) error {
		return func(c *call) error {
			node, err := c.nodeNamed(c.args[1])
			if err != nil {
				return err
			}
			_, err = c.memberService().ChangeMembers(c.long(), &adminv1.ChangeMembersRequest{Change: kind, Vhost: c.vhost, Name: c.args[0], Node: node})
			return err
		}
	}
	patterns := func(fs *pflag.FlagSet) {
		fs.String("vhost-pattern", "", "only queues of virtual hosts whose name matches this regular expression (RE2)")
		fs.String("queue-pattern", "", "only queues whose name matches this regular expression (RE2)")
		fs.Bool("errors-only", false, "print only queues that could not be changed")
	}
	many := func(c *call, node string, r *adminv1.ChangeMembersRequest) (err error) {
		if r.Node, err = c.nodeNamed(node); err != nil {
			return err
		}
		r.VhostRegex, r.NameRegex = c.text("vhost-pattern"), c.text("queue-pattern")
		return changeMany(c, r, resultColumns)
	}
	return []*cobra.Command{
		a.change("add_member", "queues add-member", "brokerctl add_member orders node3", "Adding a replica for queue %s on node %s...",
			[]string{"QUEUE", "NODE"}, change(adminv1.MemberChange_MEMBER_CHANGE_ADD), ignoredOptions("membership")),
		a.change("delete_member", "queues remove-member", "brokerctl delete_member orders node3", "Removing a replica of queue %s on node %s...",
			[]string{"QUEUE", "NODE"}, change(adminv1.MemberChange_MEMBER_CHANGE_REMOVE)),
		a.change("add_replica", "queues add-member", "brokerctl add_replica clicks node3", "Adding a replica for stream %s on node %s...",
			[]string{"STREAM", "NODE"}, change(adminv1.MemberChange_MEMBER_CHANGE_ADD)),
		a.change("delete_replica", "queues remove-member", "brokerctl delete_replica clicks node3", "Removing a replica of queue %s on node %s...",
			[]string{"STREAM", "NODE"}, change(adminv1.MemberChange_MEMBER_CHANGE_REMOVE)),
		a.change("grow", "queues grow", "brokerctl grow node3 all --queue-pattern '^orders'", "Growing quorum queues on %s...", []string{"NODE", "STRATEGY"},
			func(c *call) error {
				if c.args[1] != "all" && c.args[1] != "even" {
					return usagef("strategy %q is none of all and even", c.args[1])
				}
				return many(c, c.args[0], &adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Even: c.args[1] == "even"})
			}, patterns, ignoredOptions("membership")),
		a.change("shrink", "queues shrink", "brokerctl shrink node3", "Shrinking quorum queues on %s...", []string{"NODE"},
			func(c *call) error {
				return many(c, c.args[0], &adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE})
			}, patterns),
		a.change("quorum_status", "queues members", "brokerctl quorum_status orders", "Status of quorum queue %s ...", []string{"QUEUE"},
			func(c *call) error { return list(c, quorumStatusColumns, c.membersOf(c.args[0])) }),
		a.change("transfer_leadership", "queues transfer-leadership", "brokerctl transfer_leadership orders node2", "Transferring the leadership of queue %s to node %s...",
			[]string{"QUEUE", "NODE"}, func(c *call) error {
				node, err := c.nodeNamed(c.args[1])
				if err != nil {
					return err
				}
				_, err = c.memberService().TransferLeadership(c.long(), &adminv1.TransferLeadershipRequest{Vhost: c.vhost, Name: c.args[0], Node: node})
				return err
			}),
	}
}
