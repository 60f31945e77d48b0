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
	Use: "members NAME", Short: "List the nodes that have a copy of a quorum queue or stream, and how far each is",
	Columns: memberColumns.Names(),
	Long: "members lists the nodes that have a copy of a quorum queue. A majority of those that are voters has each message before it is\n" +
		"confirmed. One is level if it has all that is older than a second; a new member becomes a voter then.",
	Example: "brokerctl queues members orders\nbrokerctl queues members orders --columns node,last_index",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		return List(c, memberColumns, c.MembersOf(c.name))
	},
}

// sharing is part of the help of the commands that change one queue's members.
const sharing = "Other queues stay as they are. If the queue has shared a log with some, its\n" +
	"messages are copied to another one while clients use it, and the command takes as long as that."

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

func dryRunFlag(fs *pflag.FlagSet) { fs.Bool("dry-run", false, "only tell what would be done") }

var queuesAddMember = queueAndNode(Verb{
	Use: "add-member NAME NODE", Short: "Give a quorum queue or stream a copy on another node",
	Long: "add-member gives a quorum queue a copy on another node, which counts for the majority as soon as it is level: see brokerctl queues\n" +
		"members. " + sharing,
	Example: "brokerctl queues add-member orders node3",
}, dryRunFlag, func(c *Call, queue, node string) error {
	return c.changeMembers(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Name: queue, Node: node})
})

var queuesRemoveMember = queueAndNode(Verb{
	Use: "remove-member NAME NODE", Short: "Take the copy of a quorum queue or stream on a node away",
	Long: "remove-member takes the copy of a quorum queue on a node away. No other node takes its place. It is refused if no majority of those\n" +
		"left can be reached. " + sharing,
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
	Use: "transfer-leadership NAME NODE", Short: "Have another member lead a quorum queue or stream",
	Long: "transfer-leadership has another member lead a quorum queue, at once and whenever it can from then on. Clients notice a short\n" +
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
	Use: "recover", Short: "Have quorum queues and streams go on whose majority is lost for ever",
	Columns: recoveredColumns.Names(),
	Long: "recover looks for quorum queues that have lost the majority of their members for ever: to nodes that were removed from the cluster\n" +
		"(brokerctl cluster remove), or to damaged files. The member with the latest messages goes on alone, and others are added to it.\n" +
		"Messages that it does not have are lost, confirmed ones among them. Other queues stay as they are.\n" +
		"The exit code is 75 if some could not be helped.",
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

var queuesGrow = Verb{
	Use: "grow NODE", Short: "Give all quorum queues and streams a copy on a node",
	Columns: changedColumns.Names(),
	Long: "grow gives quorum queues and streams that have no copy on a node one there, and prints a line for each. Only the queues of --vhost get one if that\n" +
		"is given. The exit code is 75 if a queue could not get one.",
	Example: "brokerctl queues grow node3 --even",
	Args:    AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		manyFlags(fs)
		fs.Bool("even", false, "only queues with an even number of copies")
	},
	Run: func(c *Call) error {
		return c.changeMany(&adminv1.ChangeMembersRequest{Change: adminv1.MemberChange_MEMBER_CHANGE_ADD, Even: c.Bool("even")})
	},
}

var queuesShrink = Verb{
	Use: "shrink NODE", Short: "Take the copies of all quorum queues and streams on a node away",
	Columns: changedColumns.Names(),
	Long: "shrink takes the copies of quorum queues and streams on a node away, and prints a line for each. No other node takes its place: a node that is to\n" +
		"go for good hands its copies to others by brokerctl cluster leave. Only the queues of --vhost lose theirs if that is given.\n" +
		"The exit code is 75 if a queue has its copy still.",
	Example: "brokerctl queues shrink node3 --yes",
	Args:    AtMost(1, "one node"), Complete: CompleteNodes, Flags: manyFlags,
	Run: func(c *Call) error {
		if len(c.Args) > 0 && !c.Bool("dry-run") {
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
