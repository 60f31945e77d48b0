package meta

import (
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// Entities to protobuf and back. Byte slices are shared with the message: neither side writes to
// them.

func (v *VHost) encode() *metav1.VHost {
	return &metav1.VHost{
		Name: []byte(v.Name), Description: v.Description, Tags: v.Tags, DefaultQueueType: v.DefaultQueueType,
		Tracing: v.Tracing, Protected: v.Protected, Policies: uint32(v.Policies), Id: v.ID,
		ManagedBy: []byte(v.ManagedBy),
	}
}

func decodeVHost(m *metav1.VHost) *VHost {
	return &VHost{
		Name: string(m.GetName()), Description: m.GetDescription(), Tags: m.GetTags(), DefaultQueueType: m.GetDefaultQueueType(),
		Tracing: m.GetTracing(), Protected: m.GetProtected(), Policies: PolicyChoice(m.GetPolicies()), ID: m.GetId(),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (u *User) encode() *metav1.User {
	return &metav1.User{
		Name: []byte(u.Name), PasswordHash: u.PasswordHash, HashAlgorithm: u.HashAlgorithm, Tags: u.Tags,
		ManagedBy: []byte(u.ManagedBy),
	}
}

func decodeUser(m *metav1.User) *User {
	return &User{
		Name: string(m.GetName()), PasswordHash: m.GetPasswordHash(), HashAlgorithm: m.GetHashAlgorithm(), Tags: m.GetTags(),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (p *Permission) encode() *metav1.Permission {
	return &metav1.Permission{
		User: []byte(p.User), Vhost: []byte(p.VHost),
		Configure: []byte(p.Configure), Write: []byte(p.Write), Read: []byte(p.Read),
		ManagedBy: []byte(p.ManagedBy),
	}
}

func decodePermission(m *metav1.Permission) *Permission {
	return &Permission{
		User: string(m.GetUser()), VHost: string(m.GetVhost()),
		Configure: string(m.GetConfigure()), Write: string(m.GetWrite()), Read: string(m.GetRead()),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (p *TopicPermission) encode() *metav1.TopicPermission {
	return &metav1.TopicPermission{
		User: []byte(p.User), Vhost: []byte(p.VHost), Exchange: []byte(p.Exchange), Write: []byte(p.Write), Read: []byte(p.Read),
		ManagedBy: []byte(p.ManagedBy),
	}
}

func decodeTopicPermission(m *metav1.TopicPermission) *TopicPermission {
	return &TopicPermission{
		User: string(m.GetUser()), VHost: string(m.GetVhost()), Exchange: string(m.GetExchange()),
		Write: string(m.GetWrite()), Read: string(m.GetRead()),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (o Owner) encode() *metav1.Owner {
	if o == (Owner{}) {
		return nil
	}
	return &metav1.Owner{Node: o.Node, Incarnation: o.Incarnation}
}

func decodeOwner(m *metav1.Owner) Owner {
	return Owner{Node: m.GetNode(), Incarnation: m.GetIncarnation()}
}

func (x *Exchange) encode() *metav1.Exchange {
	return &metav1.Exchange{
		Vhost: []byte(x.VHost), Name: []byte(x.Name), Type: []byte(x.Type), Durable: x.Durable, AutoDelete: x.AutoDelete,
		Internal: x.Internal, Arguments: x.Arguments, Former: x.Former, Owner: x.Owner.encode(), Leader: x.Leader, Guard: x.Sequencer,
		Creator:   []byte(x.Creator),
		ManagedBy: []byte(x.ManagedBy),
		Renewed:   x.Renewed,
	}
}

func decodeExchange(m *metav1.Exchange) *Exchange {
	return &Exchange{
		VHost: string(m.GetVhost()), Name: string(m.GetName()), Type: string(m.GetType()), Durable: m.GetDurable(),
		AutoDelete: m.GetAutoDelete(), Internal: m.GetInternal(), Arguments: m.GetArguments(), Former: m.GetFormer(), Owner: decodeOwner(m.GetOwner()),
		Leader: m.GetLeader(), Sequencer: m.GetGuard(), Creator: string(m.GetCreator()),
		ManagedBy: sharedName(m.GetManagedBy()),
		Renewed:   m.GetRenewed(),
	}
}

func (q *Queue) encode() *metav1.Queue {
	return &metav1.Queue{
		Id: q.ID, Vhost: []byte(q.VHost), Name: []byte(q.Name), Type: q.Type, Durable: q.Durable, AutoDelete: q.AutoDelete,
		Exclusive: q.Exclusive, Arguments: q.Arguments, Former: q.Former, Leader: q.Leader, Owner: q.Owner.encode(), Connection: q.Connection,
		Group: q.Group, Attempt: q.Attempt, Generation: q.Generation, TwoPriorities: q.TwoPriorities,
		PinnedLeader: q.PinnedLeader, PinnedMembers: q.PinnedMembers, Paused: q.Paused,
		StrictPriorities: q.StrictPriorities, Creator: []byte(q.Creator), Shelved: q.Shelved.encode(),
		NamedQuorum: q.NamedQuorum,
		ManagedBy:   []byte(q.ManagedBy),
	}
}

func decodeQueue(m *metav1.Queue) *Queue {
	return &Queue{
		ID: m.GetId(), VHost: string(m.GetVhost()), Name: string(m.GetName()), Type: m.GetType(), Durable: m.GetDurable(),
		AutoDelete: m.GetAutoDelete(), Exclusive: m.GetExclusive(), Arguments: m.GetArguments(), Former: m.GetFormer(), Leader: m.GetLeader(),
		Owner: decodeOwner(m.GetOwner()), Connection: m.GetConnection(), Group: m.GetGroup(), Attempt: m.GetAttempt(),
		Generation: m.GetGeneration(), TwoPriorities: m.GetTwoPriorities(), PinnedLeader: m.GetPinnedLeader(), PinnedMembers: m.GetPinnedMembers(),
		Paused: m.GetPaused(), StrictPriorities: m.GetStrictPriorities(), Creator: string(m.GetCreator()), Shelved: decodeShelved(m.GetShelved()),
		NamedQuorum: m.GetNamedQuorum(),
		ManagedBy:   sharedName(m.GetManagedBy()),
	}
}

func (g *ReplicaGroup) encode() *metav1.ReplicaGroup {
	return &metav1.ReplicaGroup{Id: g.ID, Members: g.Members, Preferred: g.Preferred, Size: uint32(g.Size), Founders: g.Founders,
		Streams: g.Streams}
}

func decodeReplicaGroup(m *metav1.ReplicaGroup) *ReplicaGroup {
	return &ReplicaGroup{ID: m.GetId(), Members: m.GetMembers(), Preferred: m.GetPreferred(), Size: int(m.GetSize()),
		Founders: m.GetFounders(), Streams: m.GetStreams()}
}

func (b *Binding) encode() *metav1.Binding {
	return &metav1.Binding{
		Vhost: []byte(b.VHost), Source: []byte(b.Source), Destination: []byte(b.Destination),
		DestinationKind: metav1.DestinationKind(b.DestinationKind), RoutingKey: []byte(b.RoutingKey), Arguments: b.Arguments,
		ManagedBy: []byte(b.ManagedBy),
	}
}

func decodeBinding(m *metav1.Binding) *Binding {
	return &Binding{
		VHost: string(m.GetVhost()), Source: string(m.GetSource()), Destination: string(m.GetDestination()),
		DestinationKind: DestinationKind(m.GetDestinationKind()), RoutingKey: string(m.GetRoutingKey()), Arguments: m.GetArguments(),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (p *Policy) encode() *metav1.Policy {
	return &metav1.Policy{
		Vhost: []byte(p.VHost), Name: []byte(p.Name), Operator: p.Operator, Pattern: []byte(p.Pattern), ApplyTo: p.ApplyTo,
		Priority: p.Priority, Definition: p.Definition,
		ManagedBy: []byte(p.ManagedBy),
	}
}

func decodePolicy(m *metav1.Policy) *Policy {
	return &Policy{
		VHost: string(m.GetVhost()), Name: string(m.GetName()), Operator: m.GetOperator(), Pattern: string(m.GetPattern()),
		ApplyTo: m.GetApplyTo(), Priority: m.GetPriority(), Definition: m.GetDefinition(),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (p *Parameter) encode() *metav1.Parameter {
	return &metav1.Parameter{
		Vhost: []byte(p.VHost), Component: []byte(p.Component), Name: []byte(p.Name), Value: p.Value,
		Author: []byte(p.Author.Name), AuthorIsAdministrator: p.Author.Administrator, Revision: p.Revision, Moved: p.Moved,
		ManagedBy: []byte(p.ManagedBy),
	}
}

func decodeParameter(m *metav1.Parameter) *Parameter {
	return &Parameter{
		VHost: string(m.GetVhost()), Component: string(m.GetComponent()), Name: string(m.GetName()), Value: m.GetValue(),
		Author:   Author{Name: string(m.GetAuthor()), Administrator: m.GetAuthorIsAdministrator()},
		Revision: m.GetRevision(), Moved: m.GetMoved(),
		ManagedBy: sharedName(m.GetManagedBy()),
	}
}

func (n *Node) encode() *metav1.Node {
	return &metav1.Node{
		Name: n.Name, Incarnation: n.Incarnation, Ended: n.Ended, DisplayName: n.DisplayName, Address: n.Address, Amqp: n.AMQP,
		Admin: n.Admin, Http: n.HTTP, Release: n.Release, Protocol: n.Protocol, CommandVersion: n.CommandVersion, Draining: n.Draining,
		Zone: n.Zone,
	}
}

func decodeNode(m *metav1.Node) *Node {
	return &Node{
		Name: m.GetName(), Incarnation: m.GetIncarnation(), Ended: m.GetEnded(), DisplayName: m.GetDisplayName(),
		Address: m.GetAddress(), AMQP: m.GetAmqp(), Admin: m.GetAdmin(), HTTP: m.GetHttp(), Release: m.GetRelease(),
		Protocol: m.GetProtocol(), CommandVersion: m.GetCommandVersion(), Draining: m.GetDraining(), Zone: m.GetZone(),
	}
}
