package main

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) memberService() adminv1.MemberServiceClient {
	return adminv1.NewMemberServiceClient(c.conn)
}

var memberColumns = output.Columns[*adminv1.Member]{
	{Name: "node", Get: func(m *adminv1.Member) any { return m.GetNode() }},
	{Name: "role", Get: func(m *adminv1.Member) any { return enum(m.GetRole().String(), "MEMBER_ROLE_") }},
	{Name: "online", Get: func(m *adminv1.Member) any { return m.GetOnline() }},
	{Name: "voter", Get: func(m *adminv1.Member) any { return m.GetVoter() }},
	{Name: "level", Get: func(m *adminv1.Member) any { return m.GetLevel() }},
	{Name: "lag_entries", Get: func(m *adminv1.Member) any {
		if m.LagEntries == nil {
			return nil
		}
		return m.GetLagEntries()
	}},
	{Name: "lag_seconds", Get: func(m *adminv1.Member) any {
		if m.Lag == nil {
			return nil
		}
		return uint64(m.GetLag().AsDuration().Seconds())
	}},
	{Name: "leaving", Get: func(m *adminv1.Member) any { return m.GetLeaving() }, Extra: true},
	{Name: "last_index", Get: func(m *adminv1.Member) any { return m.GetLastIndex() }, Extra: true},
	{Name: "commit_index", Get: func(m *adminv1.Member) any { return m.GetCommitIndex() }, Extra: true},
	{Name: "applied_index", Get: func(m *adminv1.Member) any { return m.GetAppliedIndex() }, Extra: true},
	{Name: "snapshot_index", Get: func(m *adminv1.Member) any { return m.GetSnapshotIndex() }, Extra: true},
	{Name: "term", Get: func(m *adminv1.Member) any { return m.GetTerm() }, Extra: true},
	{Name: "fault", Get: func(m *adminv1.Member) any { return m.GetFault() }, Extra: true},
}

func (c *call) membersOf(queue string) fetcher[*adminv1.Member] {
	return func(string) (page[*adminv1.Member], error) {
		r, err := c.memberService().ListMembers(c.ctx, &adminv1.ListMembersRequest{Vhost: c.vhost, Name: queue})
		return page[*adminv1.Member]{items: r.GetMembers()}, err
	}
}

var queuesMembers = verb{
	use: "members NAME", short: "List the nodes that have a copy of a quorum queue or stream, and how far each is",
	columns: memberColumns.Names(),
	long: "members lists the nodes that have a copy of a quorum queue. A majority of those that are voters has each message before it is\n" +
		"confirmed. One is level if it has all that is older than a second; a new member becomes a voter then.",
	example: "brokerctl queues members orders\nbrokerctl queues members orders --columns node,last_index",
	subject: "queue", args: atMost(1, "one name"), complete: completeQueues,
	run: func(c *call) error {
		return list(c, memberColumns, c.membersOf(c.name))
	},
}

// sharing is part of the help of the commands that change one queue's members.
const sharing = "Other queues stay as they are. If the queue has shared a log with some, its\n" +
	"messages are copied to another one while clients use it, and the command takes as long as that."

// queueAndNode makes a command about a queue and a node.
func queueAndNode(v verb, flags func(*pflag.FlagSet), run func(c *call, queue, node string) error) verb {
	v.args, v.complete, v.flags = atMost(2, "a name and a node"), completeQueues, flags
	v.run = func(c *call) error {
		if len(c.args) < 2 {
			return usagef("name the queue and the node: %s NAME NODE", c.cmd.CommandPath())
		}
		return run(c, c.args[0], c.args[1])
	}
	return v
}

func dryRunFlag(fs *pflag.FlagSet) { fs.Bool("dry-run", false, "only tell what would be done") }

var queuesAddMember = queueAndNode(verb{
	use: "add-member NAME NODE", short: "Give a quorum queue or stream a copy on another node",
	long: "add-member gives a quorum queue a copy on another node, which counts for the majority as soon as it is level: see brokerctl queues\n" +
		"members. " + sharing,
	example: "brokerctl queues add-member orders node3",
}, dryRunFlag, func(c *call, queue, node string) error {
	return c.changeMembers(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Name: queue, Node: node})
})

var queuesRemoveMember = queueAndNode(verb{
	use: "remove-member NAME NODE", short: "Take the copy of a quorum queue or stream on a node away",
	long: "remove-member takes the copy of a quorum queue on a node away. No other node takes its place. It is refused if no majority of those\n" +
		"left can be reached. " + sharing,
	example: "brokerctl queues remove-member orders node3 --yes",
}, dryRunFlag, func(c *call, queue, node string) error {
	if !c.bool("dry-run") {
		if err := c.confirm("Take the copy of queue %q in virtual host %q on %s away", queue, c.vhost, node); err != nil {
			return err
		}
	}
	return c.changeMembers(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE, Name: queue, Node: node})
})

// changeMembers changes the members of one queue, and reports the queues that change with it.
func (c *call) changeMembers(r *adminv1.ChangeMembersRequest) error {
	r.Vhost, r.DryRun = c.vhost, c.bool("dry-run")
	answer, err := c.memberService().ChangeMembers(c.long(), r)
	if err != nil {
		return err
	}
	o := output.Object{{Name: "name", Value: r.GetName()}, {Name: "vhost", Value: c.vhost}, {Name: "changed", Value: len(answer.GetQueues()) > 0}}
	if len(answer.GetQueues()) == 0 {
		has := map[bool]string{true: "has no copy", false: "has a copy"}[r.GetChange() == adminv1.MemberChange_MEMBER_CHANGE_REMOVE]
		return c.done(o, "%s %s of queue %q in virtual host %q already", r.GetNode(), has, r.GetName(), c.vhost)
	}
	members := answer.GetQueues()[0].GetMembers()
	var along []output.Object
	for _, q := range answer.GetQueues() {
		if q.GetAlong() {
			along = append(along, output.Object{{Name: "name", Value: q.GetName()}, {Name: "vhost", Value: q.GetVhost()}})
		}
	}
	o = append(o, output.Member{Name: "members", Value: members}, output.Member{Name: "along", Value: along})
	return c.done(o, "queue %q in virtual host %q %s copies on %s%s", r.GetName(), c.vhost,
		map[bool]string{true: "would have", false: "has"}[r.GetDryRun()], strings.Join(members, ", "), alongText(len(along)))
}

// alongText says how many other queues have changed with one.
func alongText(n int) string {
	switch n {
	case 0:
		return ""
	case 1:
		return ", and 1 other queue with it"
	}
	return fmt.Sprintf(", and %d other queues with it", n)
}

var queuesTransferLeadership = queueAndNode(verb{
	use: "transfer-leadership NAME NODE", short: "Have another member lead a quorum queue or stream",
	long: "transfer-leadership has another member lead a quorum queue, at once and whenever it can from then on. Clients notice a short\n" +
		"pause. " + sharing,
	example: "brokerctl queues transfer-leadership orders node2",
}, nil, (*call).transferLeadership)

func (c *call) transferLeadership(queue, node string) error {
	r, err := c.memberService().TransferLeadership(c.long(), &adminv1.TransferLeadershipRequest{Vhost: c.vhost, Name: queue, Node: node})
	if err != nil {
		return err
	}
	along := max(r.GetQueues(), 1) - 1
	return c.done(output.Object{{Name: "name", Value: queue}, {Name: "vhost", Value: c.vhost}, {Name: "leader", Value: r.GetLeader()}, {Name: "along", Value: along}},
		"queue %q in virtual host %q is led by %s now%s", queue, c.vhost, r.GetLeader(), alongText(int(along)))
}

var recoveredColumns = output.Columns[*adminv1.RecoveredGroup]{
	{Name: "group", Get: func(g *adminv1.RecoveredGroup) any { return g.GetGroup() }},
	{Name: "queues", Get: func(g *adminv1.RecoveredGroup) any { return g.GetQueues() }},
	{Name: "node", Get: func(g *adminv1.RecoveredGroup) any { return g.GetNode() }},
	{Name: "lost_members", Get: func(g *adminv1.RecoveredGroup) any { return g.GetLost() }},
	{Name: "error", Get: func(g *adminv1.RecoveredGroup) any { return g.GetError() }},
}

var queuesRecover = verb{
	use: "recover", short: "Have quorum queues and streams go on whose majority is lost for ever",
	columns: recoveredColumns.Names(),
	long: "recover looks for quorum queues that have lost the majority of their members for ever: to nodes that were removed from the cluster\n" +
		"(brokerctl cluster remove), or to damaged files. The member with the latest messages goes on alone, and others are added to it.\n" +
		"Messages that it does not have are lost, confirmed ones among them. Other queues stay as they are.\n" +
		"The exit code is 75 if some could not be helped.",
	example: "brokerctl queues recover --dry-run\nbrokerctl queues recover --yes",
	flags:   dryRunFlag,
	run: func(c *call) error {
		dry, failed, last := c.bool("dry-run"), 0, ""
		if !dry {
			if err := c.confirm("Have quorum queues go on without the messages that only lost members have"); err != nil {
				return err
			}
		}
		err := list(c, recoveredColumns, func(string) (page[*adminv1.RecoveredGroup], error) {
			r, err := c.memberService().RecoverQueues(c.long(), &adminv1.RecoverQueuesRequest{DryRun: dry})
			for _, g := range r.GetGroups() {
				if g.GetError() != "" {
					failed, last = failed+1, g.GetError()
				}
			}
			return page[*adminv1.RecoveredGroup]{items: r.GetGroups()}, err
		})
		if err != nil || failed == 0 {
			return err
		}
		return client.Problemf(client.ExitTemporary, "%d groups of queues do not go on: %s", failed, last)
	},
}

var changedColumns = output.Columns[*adminv1.ChangedMembers]{
	{Name: "name", Get: func(q *adminv1.ChangedMembers) any { return q.GetName() }},
	{Name: "vhost", Get: func(q *adminv1.ChangedMembers) any { return q.GetVhost() }},
	{Name: "members", Get: func(q *adminv1.ChangedMembers) any { return q.GetMembers() }},
	{Name: "along", Get: func(q *adminv1.ChangedMembers) any { return q.GetAlong() }},
	{Name: "error", Get: func(q *adminv1.ChangedMembers) any { return q.GetError() }},
}

func manyFlags(fs *pflag.FlagSet) {
	fs.String("regex", "", "only queues whose name matches this regular expression (RE2)")
	dryRunFlag(fs)
}

var queuesGrow = verb{
	use: "grow NODE", short: "Give all quorum queues and streams a copy on a node",
	columns: changedColumns.Names(),
	long: "grow gives quorum queues and streams that have no copy on a node one there, and prints a line for each. Only the queues of --vhost get one if that\n" +
		"is given. The exit code is 75 if a queue could not get one.",
	example: "brokerctl queues grow node3 --even",
	args:    atMost(1, "one node"), complete: completeNodes,
	flags: func(fs *pflag.FlagSet) {
		manyFlags(fs)
		fs.Bool("even", false, "only queues with an even number of copies")
	},
	run: func(c *call) error {
		return c.changeMany(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Even: c.bool("even")})
	},
}

var queuesShrink = verb{
	use: "shrink NODE", short: "Take the copies of all quorum queues and streams on a node away",
	columns: changedColumns.Names(),
	long: "shrink takes the copies of quorum queues and streams on a node away, and prints a line for each. No other node takes its place: a node that is to\n" +
		"go for good hands its copies to others by brokerctl cluster leave. Only the queues of --vhost lose theirs if that is given.\n" +
		"The exit code is 75 if a queue has its copy still.",
	example: "brokerctl queues shrink node3 --yes",
	args:    atMost(1, "one node"), complete: completeNodes, flags: manyFlags,
	run: func(c *call) error {
		if len(c.args) > 0 && !c.bool("dry-run") {
			if err := c.confirm("Take the copies of quorum queues and streams on %s away", c.args[0]); err != nil {
				return err
			}
		}
		return c.changeMany(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE})
	},
}

// changeMany changes the members of all queues that the flags choose.
func (c *call) changeMany(r *adminv1.ChangeMembersRequest) error {
	if len(c.args) == 0 {
		return usagef("name the node: %s NODE", c.cmd.CommandPath())
	}
	r.Node, r.NameRegex, r.DryRun = c.args[0], c.text("regex"), c.bool("dry-run")
	if vhost := c.chosenVHost(); vhost != "" {
		r.VhostRegex = "^" + regexp.QuoteMeta(vhost) + "$"
	}
	return changeMany(c, r, changedColumns)
}

// changeMany prints the queues whose members have changed.
func changeMany(c *call, r *adminv1.ChangeMembersRequest, columns output.Columns[*adminv1.ChangedMembers]) error {
	failed, last := 0, ""
	err := list(c, columns, func(string) (page[*adminv1.ChangedMembers], error) {
		answer, err := c.memberService().ChangeMembers(c.long(), r)
		var shown []*adminv1.ChangedMembers
		for _, q := range answer.GetQueues() {
			if q.GetError() != "" {
				failed, last = failed+1, q.GetError()
			}
			if q.GetError() != "" || !c.bool("errors-only") {
				shown = append(shown, q)
			}
		}
		return page[*adminv1.ChangedMembers]{items: shown}, err
	})
	if err != nil || failed == 0 {
		return err
	}
	return client.Problemf(client.ExitTemporary, "%d queues have the members that they had: %s", failed, last)
}

func quorumObject(q *adminv1.QuorumCounts) output.Object {
	return output.Object{
		{Name: "groups_led", Value: q.GetGroupsLed()},
		{Name: "queues_without_majority", Value: q.GetQueuesWithoutMajority()},
		{Name: "lag_entries", Value: q.GetLagEntries()},
		{Name: "lag_seconds", Value: uint64(q.GetLag().AsDuration().Seconds())},
	}
}
