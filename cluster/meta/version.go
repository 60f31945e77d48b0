package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/pcre"
)

// CommandVersion is the greatest version of commands that this code knows. A command has the
// version that introduced it, or a field that it uses; a log entry and a snapshot have the greatest
// version of the commands that produced them. A member that meets a greater version than its own
// stops applying; so that this does not happen to a running one, the leader refuses a command that
// a registered node could not apply.
//
//	1  everything up to EndOwner
//	2  PutNode, SetDraining, RemoveNode, MoveQueue, EnsureClusterID; Initialize with a ClusterID
//	3  StartNode with a Run, DeclareExchange with a Sequencer
//	4  PutUser with HashMD5, SettlePolicies, PutVHost with Policies. From then on new vhosts have PoliciesFirst.
//	   PutPolicy, SetPermission, SetTopicPermission with a pattern that needs package lookaround
//	5  DeclareReplicaGroup, ChangeReplicaGroup, ConvertQueue, DeclareQueue with a Group
//	6  ChangeReplicaGroup with a Size or a Preferred
//	7  ReturnQueue, ConvertQueue with an Attempt
//	8  KeepExchanges
//	9  ConvertQueue with Noted
//	10 RegroupQueue, DeclareReplicaGroup with Exact
//	11 PutPolicy, SetPermission, SetTopicPermission with a pattern that needs translation
//	   DropReplicaGroup
//	   DeclareQueue with TwoPriorities
//	   DeclareExchange with a Group, ConvertQueue with Store, RemoveNode with KeepExchanges
//	12 shovels, federation, migrations and streams
//	13 MQTT sessions, external logins, message groups, leases and quotas
//	14 stored MQTT wills
//	15 stored annotations of returned messages, shared MQTT subscriptions with QoS 2
const CommandVersion = 15

// versionOfChoice is the version since which vhosts choose how policies apply.
const versionOfChoice = 4

// versionOfReplicas is the version since which queues can have several copies.
const versionOfReplicas = 5

// versionOfReturns is the version since which quorum queues can become classic ones.
const versionOfReturns = 7

// versionOfDropping is the version since which groups without queues are deleted.
const versionOfDropping = 11

// versionOfKeeping is the version since which transient exchanges outlive the node on which they
// were declared.
const versionOfKeeping = 8

// versionOfNotes is the version that introduced ConvertQueue.Noted.
const versionOfNotes = 9

// versionOfRegrouping is the version since which a quorum queue can go to another group.
const versionOfRegrouping = 10

// versionOfTwoPriorities is the version that introduced Queue.TwoPriorities.
const versionOfTwoPriorities = 11

// versionOf returns the least version that can apply c.
func versionOf(c Command) uint32 {
	if usesLeases(c) {
		return versionOfLeases
	}
	if usesMessageGroups(c) {
		return versionOfMessageGroups
	}
	if usesQuotas(c) {
		return versionOfQuotas
	}
	switch c := c.(type) {
	case DeclareReplicaGroup:
		if c.Streams {
			return versionOfStreams
		}
		if c.Exact {
			return versionOfRegrouping
		}
		return versionOfReplicas
	case RegroupQueue:
		return versionOfRegrouping
	case ConvertQueue:
		switch {
		case c.Store:
			return versionOfStores
		case c.Noted:
			return versionOfNotes
		case c.Attempt != 0:
			return versionOfReturns
		}
		return versionOfReplicas
	case ReturnQueue:
		return versionOfReturns
	case DropReplicaGroup:
		return versionOfDropping
	case UpdateMigration:
		return versionOfMigrations
	case KeepExchanges:
		return versionOfKeeping
	case ChangeReplicaGroup:
		if c.Size != 0 || c.Preferred != "" {
			return 6
		}
		return versionOfReplicas
	case SetQueueArguments:
		return versionOfMQTT
	case DeclareQueue:
		if c.Queue.RetainsNothing() {
			return versionOfWills
		}
		if c.Queue.IsMQTTStore() {
			return versionOfMQTT
		}
		if c.Queue.IsStream() {
			return versionOfStreams
		}
		if c.Queue.TwoPriorities {
			return versionOfTwoPriorities
		}
		if c.Queue.Group != 0 {
			return versionOfReplicas
		}
	case SettlePolicies:
		return versionOfChoice
	case PutVHost:
		if c.VHost.DefaultQueueType == TypeStream {
			return versionOfStreams
		}
		if c.VHost.Policies != PoliciesUnsettled {
			return versionOfChoice
		}
	case RemoveNode:
		if c.KeepExchanges {
			return versionOfStores
		}
		return 2
	case PutNode, SetDraining, MoveQueue, EnsureClusterID:
		return 2
	case StartNode:
		if c.Run != 0 {
			return 3
		}
	case DeclareExchange:
		if c.Exchange.Type == "x-federation-upstream" {
			return 12
		}
		if c.Group != 0 {
			return versionOfStores
		}
		if c.Exchange.Sequencer != "" {
			return 3
		}
	case AssignJobs, CountMoved:
		return versionOfJobs
	case PutParameter:
		if c.Parameter.Enabled() {
			return versionOfJobs
		}
	case PutPolicy:
		return versionOfPatterns(c.Policy.Pattern)
	case SetPermission:
		return versionOfPatterns(c.Permission.Configure, c.Permission.Write, c.Permission.Read)
	case SetTopicPermission:
		names := strings.NewReplacer("{username}", "x", "{vhost}", "x")
		return versionOfPatterns(names.Replace(c.TopicPermission.Write), names.Replace(c.TopicPermission.Read))
	case PutUser:
		if c.User.HashAlgorithm == HashMD5 {
			return 4
		}
	case Initialize:
		if c.ClusterID != "" {
			return 2
		}
	}
	return 1
}

func versionOfPatterns(patterns ...string) uint32 {
	if slices.ContainsFunc(patterns, pcre.NeedsTranslation) {
		return 11
	}
	if slices.ContainsFunc(patterns, pcre.Needed) {
		return 4
	}
	return 1
}

// CanChoosePolicies reports whether all nodes support VHost.Policies.
func (s *State) CanChoosePolicies() bool { return s.checkVersion(versionOfChoice) == nil }

// CheckReplicas returns ErrTooNew, naming an outdated node, unless all nodes support quorum queues.
func (s *State) CheckReplicas() error { return s.checkVersion(versionOfReplicas) }

// CheckReturns returns ErrTooNew, naming an outdated node, unless all nodes support ReturnQueue.
func (s *State) CheckReturns() error { return s.checkVersion(versionOfReturns) }

// CheckMQTT returns ErrTooNew, naming an outdated node, unless all nodes serve MQTT subscribers.
func (s *State) CheckMQTT() error { return s.checkVersion(versionOfMQTT) }

// KnowsDropping reports whether all nodes know DropReplicaGroup.
func (s *State) KnowsDropping() bool { return s.checkVersion(versionOfDropping) == nil }

// KnowsNotes reports whether all nodes know ConvertQueue.Noted.
func (s *State) KnowsNotes() bool { return s.checkVersion(versionOfNotes) == nil }

// KnowsRegrouping reports whether all nodes know RegroupQueue.
func (s *State) KnowsRegrouping() bool { return s.checkVersion(versionOfRegrouping) == nil }

// KnowsTwoPriorities reports whether all nodes know Queue.TwoPriorities.
func (s *State) KnowsTwoPriorities() bool { return s.checkVersion(versionOfTwoPriorities) == nil }

// checkVersion returns ErrTooNew, naming an outdated node, unless all registered nodes can apply
// commands of this version.
func (s *State) checkVersion(version uint32) error {
	if version <= 1 {
		return nil
	}
	for n := range s.Nodes() {
		if n.CommandVersion != 0 && n.CommandVersion < version {
			return tooNew(version, cmp.Or(n.DisplayName, n.Name), n.CommandVersion)
		}
	}
	return nil
}

func tooNew(version uint32, node string, its uint32) error {
	return fmt.Errorf("%w: it needs version %d, and node %q has version %d: upgrade or remove that node first",
		ErrTooNew, version, node, its)
}

// versionOfHiddenKeys is the version since which records of messages may have hidden keys.
const versionOfHiddenKeys = 4

// HidesKeys reports whether message records may contain hidden keys, and headers the field types L
// and U. All nodes must support them, and the metadata must already be too new for older releases,
// which would mistake the keys for part of the message.
func (s *State) HidesKeys() bool {
	if s.checkVersion(versionOfHiddenKeys) != nil {
		return false
	}
	for v := range s.VHosts() {
		if v.Policies != PoliciesUnsettled { // introduced by the same version
			return true
		}
	}
	return false
}
