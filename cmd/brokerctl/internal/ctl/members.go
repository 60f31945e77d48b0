package ctl

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *Call) MemberService() adminv1.MemberServiceClient {
	return adminv1.NewMemberServiceClient(c.conn)
}

var memberColumns = output.Columns[*adminv1.Member]{
	{Name: "node", Get: func(m *adminv1.Member) any { return m.GetNode() }},
	{Name: "role", Get: func(m *adminv1.Member) any { return Enum(m.GetRole().String(), "MEMBER_ROLE_") }},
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

func (c *Call) MembersOf(queue string) Fetcher[*adminv1.Member] {
	return func(string) (Page[*adminv1.Member], error) {
		r, err := c.MemberService().ListMembers(c.Ctx, &adminv1.ListMembersRequest{Vhost: c.VHost, Name: queue})
		return Page[*adminv1.Member]{Items: r.GetMembers()}, err
	}
}

var queuesMembers = Verb{
	Use: "members NAME", Short: "List the replicas of a quorum queue or stream, with their lag",
	Columns: memberColumns.Names(),
	Long: "members lists the replicas of a quorum queue or stream. A message is confirmed once a majority of the voters\n" +
		"has it. The column level shows whether a replica has caught up to within a second; a new replica then becomes\n" +
		"a voter.",
	Example: "brokerctl queues members orders\nbrokerctl queues members orders --columns node,last_index",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		return List(c, memberColumns, c.MembersOf(c.name))
	},
}

// sharing is part of the help of the commands that change one queue's members.
const sharing = "Other queues are not affected. If the queue shares a Raft group with them, its\n" +
	"messages are first copied to another group, while clients keep using it."

// queueAndNode makes a command about a queue and a node.
func queueAndNode(v Verb, flags func(*pflag.FlagSet), run func(c *Call, queue, node string) error) Verb {
	v.Args, v.Complete, v.Flags = AtMost(2, "a name and a node"), completeQueues, flags
	v.Run = func(c *Call) error {
		if len(c.Args) < 2 {
			return Usagef("name the queue and the node: %s NAME NODE", c.Cmd.CommandPath())
		}
		return run(c, c.Args[0], c.Args[1])
	}
	return v
}

func dryRunFlag(fs *pflag.FlagSet) {
	fs.Bool("dry-run", false, "show what would be done, and change nothing")
}

var queuesAddMember = queueAndNode(Verb{
	Use: "add-member NAME NODE", Short: "Add a replica to a quorum queue or stream",
	Long: "add-member adds a replica on another node. It counts towards the majority once it has caught up; see brokerctl queues\n" +
		"members. " + sharing,
	Example: "brokerctl queues add-member orders node3",
}, dryRunFlag, func(c *Call, queue, node string) error {
	return c.changeMembers(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Name: queue, Node: node})
})

var queuesRemoveMember = queueAndNode(Verb{
	Use: "remove-member NAME NODE", Short: "Remove a replica from a quorum queue or stream",
	Long: "remove-member removes a node's replica and does not replace it. It fails unless a majority of the remaining\n" +
		"replicas is reachable. " + sharing,
	Example: "brokerctl queues remove-member orders node3 --yes",
}, dryRunFlag, func(c *Call, queue, node string) error {
	if !c.Bool("dry-run") {
		if err := c.confirm("Take the copy of queue %q in virtual host %q on %s away", queue, c.VHost, node); err != nil {
			return err
		}
	}
	return c.changeMembers(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE, Name: queue, Node: node})
})

// changeMembers changes the members of one queue, and reports the queues that change with it.
func (c *Call) changeMembers(r *adminv1.ChangeMembersRequest) error {
	r.Vhost, r.DryRun = c.VHost, c.Bool("dry-run")
	answer, err := c.MemberService().ChangeMembers(c.Long(), r)
	if err != nil {
		return err
	}
	o := output.Object{{Name: "name", Value: r.GetName()}, {Name: "vhost", Value: c.VHost}, {Name: "changed", Value: len(answer.GetQueues()) > 0}}
	if len(answer.GetQueues()) == 0 {
		has := map[bool]string{true: "has no copy", false: "has a copy"}[r.GetChange() == adminv1.MemberChange_MEMBER_CHANGE_REMOVE]
		return c.done(o, "%s %s of queue %q in virtual host %q already", r.GetNode(), has, r.GetName(), c.VHost)
	}
	members := answer.GetQueues()[0].GetMembers()
	var along []output.Object
	for _, q := range answer.GetQueues() {
		if q.GetAlong() {
			along = append(along, output.Object{{Name: "name", Value: q.GetName()}, {Name: "vhost", Value: q.GetVhost()}})
		}
	}
	o = append(o, output.Member{Name: "members", Value: members}, output.Member{Name: "along", Value: along})
	return c.done(o, "queue %q in virtual host %q %s copies on %s%s", r.GetName(), c.VHost,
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

var queuesTransferLeadership = queueAndNode(Verb{
	Use: "transfer-leadership NAME NODE", Short: "Choose the leader of a quorum queue or stream",
	Long: "transfer-leadership makes another replica the leader, now and whenever it is available. Clients notice a short\n" +
		"pause. " + sharing,
	Example: "brokerctl queues transfer-leadership orders node2",
}, nil, (*Call).transferLeadership)

func (c *Call) transferLeadership(queue, node string) error {
	r, err := c.MemberService().TransferLeadership(c.Long(), &adminv1.TransferLeadershipRequest{Vhost: c.VHost, Name: queue, Node: node})
	if err != nil {
		return err
	}
	along := max(r.GetQueues(), 1) - 1
	return c.done(output.Object{{Name: "name", Value: queue}, {Name: "vhost", Value: c.VHost}, {Name: "leader", Value: r.GetLeader()}, {Name: "along", Value: along}},
		"queue %q in virtual host %q is led by %s now%s", queue, c.VHost, r.GetLeader(), alongText(int(along)))
}

var recoveredColumns = output.Columns[*adminv1.RecoveredGroup]{
	{Name: "group", Get: func(g *adminv1.RecoveredGroup) any { return g.GetGroup() }},
	{Name: "queues", Get: func(g *adminv1.RecoveredGroup) any { return g.GetQueues() }},
	{Name: "node", Get: func(g *adminv1.RecoveredGroup) any { return g.GetNode() }},
	{Name: "lost_members", Get: func(g *adminv1.RecoveredGroup) any { return g.GetLost() }},
	{Name: "error", Get: func(g *adminv1.RecoveredGroup) any { return g.GetError() }},
}

var queuesRecover = Verb{
	Use: "recover", Short: "Recover quorum queues and streams that have permanently lost their majority",
	Columns: recoveredColumns.Names(), Changes: true,
	Long: "recover restarts quorum queues that have permanently lost a majority of their replicas, through brokerctl\n" +
		"cluster remove or damaged files. The most recent replica continues alone, and new ones are added. Messages\n" +
		"that it lacks are lost, even if they were confirmed. Other queues are not affected. The exit code is 75 if a\n" +
		"queue could not be recovered.",
	Example: "brokerctl queues recover --dry-run\nbrokerctl queues recover --yes",
	Flags:   dryRunFlag,
	Run: func(c *Call) error {
		dry, failed, last := c.Bool("dry-run"), 0, ""
		if !dry {
			if err := c.confirm("Have quorum queues go on without the messages that only lost members have"); err != nil {
				return err
			}
		}
		err := List(c, recoveredColumns, func(string) (Page[*adminv1.RecoveredGroup], error) {
			r, err := c.MemberService().RecoverQueues(c.Long(), &adminv1.RecoverQueuesRequest{DryRun: dry})
			for _, g := range r.GetGroups() {
				if g.GetError() != "" {
					failed, last = failed+1, g.GetError()
				}
			}
			return Page[*adminv1.RecoveredGroup]{Items: r.GetGroups()}, err
		})
		if err != nil || failed == 0 {
			return err
		}
		return client.Problemf(client.ExitTemporary, "%d groups of queues could not be recovered: %s", failed, last)
	},
}

var changedColumns = output.Columns[*adminv1.ChangedMembers]{
	{Name: "name", Get: func(q *adminv1.ChangedMembers) any { return q.GetName() }},
	{Name: "vhost", Get: func(q *adminv1.ChangedMembers) any { return q.GetVhost() }},
	{Name: "members", Get: func(q *adminv1.ChangedMembers) any { return q.GetMembers() }},
	{Name: "along", Get: func(q *adminv1.ChangedMembers) any { return q.GetAlong() }},
	{Name: "error", Get: func(q *adminv1.ChangedMembers) any { return q.GetError() }},
}

const alongHelp = "The column along marks a queue that you did not select, but that shares its Raft group with one that you did."

func manyFlags(fs *pflag.FlagSet) {
	fs.String("regex", "", "only queues whose name matches this regular expression (RE2)")
	dryRunFlag(fs)
}

var queuesGrow = Verb{
	Use: "grow NODE", Short: "Add a replica on a node to all quorum queues and streams",
	Columns: changedColumns.Names(), Changes: true,
	Long: "grow adds a replica on a node to every quorum queue and stream that has none there, and prints a line for\n" +
		"each. --vhost limits it to one virtual host. The exit code is 75 if a replica could not be added.\n" + alongHelp,
	Example: "brokerctl queues grow node3 --even",
	Args:    AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		manyFlags(fs)
		fs.Bool("even", false, "only queues with an even number of replicas")
	},
	Run: func(c *Call) error {
		return c.changeMany(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Even: c.Bool("even")})
	},
}

var queuesShrink = Verb{
	Use: "shrink NODE", Short: "Remove a node's replicas of all quorum queues and streams",
	Columns: changedColumns.Names(), Changes: true,
	Long: "shrink removes a node's replicas of all quorum queues and streams, and prints a line for each. They are not\n" +
		"replaced; to retire a node, use brokerctl cluster leave. --vhost limits it to one virtual host. The exit code\n" +
		"is 75 if a replica could not be removed.\n" + alongHelp,
	Example: "brokerctl queues shrink node3 --yes",
	Args:    AtMost(1, "one node"), Complete: CompleteNodes, Flags: manyFlags,
	Run: func(c *Call) error {
		if len(c.Args) > 0 && !c.Bool("dry-run") {
			c.tellScope()
			if err := c.confirm("Take the copies of quorum queues and streams on %s away", c.Args[0]); err != nil {
				return err
			}
		}
		return c.changeMany(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE})
	},
}

// changeMany changes the members of all queues that the flags choose.
func (c *Call) changeMany(r *adminv1.ChangeMembersRequest) error {
	if len(c.Args) == 0 {
		return Usagef("name the node: %s NODE", c.Cmd.CommandPath())
	}
	r.Node, r.NameRegex, r.DryRun = c.Args[0], c.Text("regex"), c.Bool("dry-run")
	if vhost := c.ChosenVHost(); vhost != "" {
		r.VhostRegex = "^" + regexp.QuoteMeta(vhost) + "$"
	}
	return ChangeMany(c, r, changedColumns)
}

// ChangeMany prints the queues whose members have changed.
func ChangeMany(c *Call, r *adminv1.ChangeMembersRequest, columns output.Columns[*adminv1.ChangedMembers]) error {
	failed, last := 0, ""
	err := List(c, columns, func(string) (Page[*adminv1.ChangedMembers], error) {
		answer, err := c.MemberService().ChangeMembers(c.Long(), r)
		var shown []*adminv1.ChangedMembers
		for _, q := range answer.GetQueues() {
			if q.GetError() != "" {
				failed, last = failed+1, q.GetError()
			}
			if q.GetError() != "" || !c.Bool("errors-only") {
				shown = append(shown, q)
			}
		}
		return Page[*adminv1.ChangedMembers]{Items: shown}, err
	})
	if err != nil || failed == 0 {
		return err
	}
	return client.Problemf(client.ExitTemporary, "the replicas of %d queues could not be changed: %s", failed, last)
}

func quorumObject(q *adminv1.QuorumCounts) output.Object {
	return output.Object{
		{Name: "groups_led", Value: q.GetGroupsLed()},
		{Name: "queues_without_majority", Value: q.GetQueuesWithoutMajority()},
		{Name: "lag_entries", Value: q.GetLagEntries()},
		{Name: "lag_seconds", Value: uint64(q.GetLag().AsDuration().Seconds())},
	}
}
