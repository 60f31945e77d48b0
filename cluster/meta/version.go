package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/pcre"
	"github.com/brokerd/brokerd/internal/shell"
)

// CommandVersion is the greatest version of commands that this code knows. A command has the
// greatest version of the features that it uses; a log entry and a snapshot have the greatest
// version of the commands that produced them. A member that meets a greater version than its own
// stops applying; so that this does not happen to a running one, the leader refuses a command that
// a registered node could not apply.
const CommandVersion = 20

// Feature is something that older nodes must not meet. Its value is the version that introduced it.
type Feature = uint32

// The version gates. A released value never changes.
const (
	FeatureNodes         Feature = 2  // registered nodes, moves of queues, the cluster's ID
	FeatureRuns          Feature = 3  // StartNode.Run
	FeatureSequencers    Feature = 3  // Exchange.Sequencer
	FeatureMD5           Feature = 4  // HashMD5
	FeatureChoice        Feature = 4  // vhosts choose how policies apply; new ones have PoliciesFirst
	FeatureLookaround    Feature = 4  // patterns that need package pcre
	FeatureHiddenKeys    Feature = 4  // see State.HidesKeys
	FeatureReplicas      Feature = 5  // quorum queues
	FeatureResizing      Feature = 6  // a group changes its size or its preferred leader
	FeatureReturns       Feature = 7  // quorum queues become classic ones
	FeatureKeeping       Feature = 8  // transient exchanges outlive the node that declared them
	FeatureNotes         Feature = 9  // ConvertQueue.Noted
	FeatureRegrouping    Feature = 10 // a quorum queue goes to another group
	FeatureTranslation   Feature = 11 // patterns that need translation
	FeatureDropping      Feature = 11 // groups without queues are deleted
	FeatureTwoPriorities Feature = 11 // Queue.TwoPriorities
	FeatureStores        Feature = 11 // the stores of exchanges belong to replica groups
	FeatureEnvelopes     Feature = 11 // see State.AllowsEnvelopes
	FeatureJobs          Feature = 12 // shovels and federation, with Parameter.Author
	FeatureMigrations    Feature = 12 // UpdateMigration
	FeatureStreams       Feature = 12 // also what they add to the logs of groups and to links
	FeatureOwners        Feature = 12 // relayed admin calls name the login backend of their user
	FeatureMQTT          Feature = 13 // MQTTStore and SetQueueArguments
	FeatureMessageGroups Feature = 13 // an older leader would deliver them out of order
	FeatureLeases        Feature = 13 // the policy key ack-lease
	FeatureQuotas        Feature = 13 // an older node ignores them, and drops under block-publish
	FeatureWills         Feature = 14 // an MQTTStore keeps wills, and may have arguments
	FeatureAnnotations   Feature = 15 // stored; an older node takes them for deduplication keys
	FeatureMending       Feature = 16 // PauseQueue, and changes to single messages
	FeatureSharedBodies  Feature = 16 // the queues in an entry of a replica group share a body
	FeatureSparkplug     Feature = 16 // an older node takes such a routing key for another topic
	FeatureRecords       Feature = 16 // the streams of records, and the policy key history
	FeatureSessionLimits Feature = 16 // what an MQTT session gives back is no failed delivery
	FeatureVHostIDs      Feature = 16 // VHost.ID
	FeaturePlacement     Feature = 16 // zones, pins, and rebalancing of replicated queues
	FeatureRabbit43      Feature = 17 // Queue.StrictPriorities, and the shovel keys of RabbitMQ 4.3
	FeatureSelectors     Feature = 17 // the exchange type x-jms-topic
	FeatureReceipts      Feature = 17 // an older node would deliver a repeated direct reply twice
	FeatureRecounts      Feature = 17 // queue.QueryRecount
	FeatureReplacements  Feature = 17 // queue.QueryReplace
	FeatureTenants       Feature = 17 // stored; each tenant has its own records, and owns what it parks
	FeatureBooks         Feature = 17 // stored; the books of queues, and the records of losses
	FeatureUndo          Feature = 17 // stored; shelves, and the policy keys undo and replay
	FeatureLogTail       Feature = 17 // stored; an older node would miss the newest entries of its log
	FeatureFreezing      Feature = 17 // stored; an older node lets the queues of an unfinished restore run
	FeaturePairs         Feature = 17 // stored; Pairing
	FeatureLevels        Feature = 17 // the cluster stores the release whose behaviour it has
	FeatureRates         Feature = 18 // an older leader would deliver faster than max-delivery-rate
	FeatureFence         Feature = 18 // a pair signs its roles, and switches over without an absent node
	FeatureCargo         Feature = 18 // the calls of a pair carry messages apart from their other fields
	FeatureGaps          Feature = 18 // stored; a stream skips offsets
	FeatureLeanBlocks    Feature = 18 // stored; blocks without their shared bodies and settled records
	FeatureLinkQueries   Feature = 18 // an older node runs no link whose URI has an unknown parameter
	FeatureTrials        Feature = 18 // an older node would run links and migrations beside the copies of a trial
	FeatureLegacyKeys    Feature = 18 // the policy keys queue-master-locator, shards-per-node and routing-key
	FeatureWayBack       Feature = 18 // an older node takes the way back to RabbitMQ for a plain abort
	FeatureLasting       Feature = 18 // a standby copies all that lasts ThroughStandby
	FeatureKeptCopies    Feature = 18 // PairNotes, and the requests by which a standby hands back
	FeatureMoreShelves   Feature = 18 // stored; shelves of streams and of delayed messages, and stream.OpAppendCopy
	FeatureRedo          Feature = 18 // stored; the redo records of package store
	FeatureLostPublishes Feature = 18 // stored; losses.PublishFailed and losses.Entry.Mismatch
	FeatureClocks        Feature = 18 // nodes ask each other for the time
	FeatureParked        Feature = 18 // stored; a standby has the QoS 2 messages that wait for their queues
	FeatureMQTTChanges   Feature = 19 // queue.QueryChange
	FeatureSmallFiles    Feature = 19 // stored; journal files below the full size
	FeatureUnroutable    Feature = 19 // stored; the policy key keep-unroutable, and its bins
	FeaturePacking       Feature = 19 // a member that catches up is not sent a shared body for each queue
	FeatureHeirs         Feature = 19 // RemoveNode.Heir
	FeatureLateRescues   Feature = 19 // a copy waits after a promotion that it has missed, and a detached one can be rescued
	FeatureSmallWindows  Feature = 20 // the transfer of a snapshot names the size of its window
	FeatureHomes         Feature = 20 // a new queue or store is refused if its node is no member
	FeatureTransactions  Feature = 20 // stored; Transaction
	FeatureManaged       Feature = 20 // stored; objects name the owner whose files manage them
	FeatureOmissions     Feature = 20 // a primary tells its standby what a switchover leaves out
	FeatureAltering      Feature = 20 // stored; queues and exchanges change their arguments in place
	FeatureKeptLogins    Feature = 20 // a migration that has ended keeps its login until it has cleaned up
	FeatureRenewals      Feature = 20 // stored; Exchange.Renewed
	FeatureOlderGroups   Feature = 20 // stored; DeclareReplicaGroup.OrOlder
)

// gatedKeys are the queue arguments, policy keys and limits that need a feature: with the given
// value, or with any if that is empty.
var gatedKeys = []struct {
	feature                 Feature
	argument, policy, limit string
	value                   string
}{
	{feature: FeatureMessageGroups, argument: "x-group-by", policy: "group-by"},
	// x-ack-lease needs no gate: the clients of an older node keep the consumer timeout.
	{feature: FeatureLeases, policy: "ack-lease"},
	{feature: FeatureQuotas, argument: "x-overflow", policy: "overflow", value: blockPublish},
	{feature: FeatureQuotas, limit: "max-publish-rate"},
	{feature: FeatureQuotas, limit: "max-publish-bytes-rate"},
	{feature: FeatureQuotas, limit: "max-stored-bytes"},
	{feature: FeatureRecords, policy: "history"},
	{feature: FeatureUndo, policy: "undo"},
	{feature: FeatureUndo, policy: "replay"},
	{feature: FeatureUnroutable, policy: "keep-unroutable"},
	{feature: FeatureRates, argument: "x-max-delivery-rate", policy: "max-delivery-rate"},
	{feature: FeatureLegacyKeys, policy: "queue-master-locator"},
	{feature: FeatureLegacyKeys, policy: "shards-per-node"},
	{feature: FeatureLegacyKeys, policy: "routing-key"},
}

// Require returns ErrTooNew unless a user may ask for f, which stores something: all registered nodes
// must have it, and it must not close the way back during a hold.
func (s *State) Require(f Feature) error {
	if s.closes(f) && s.Held() {
		return fmt.Errorf("%w: release %s could not read the data any more, and the upgrade is on hold: run %s, or %s", ErrTooNew, s.OldestReader(),
			shell.Offer(s.clusterID, "upgrade finish"), shell.Offer(s.clusterID, "upgrade hold").Switch("off"))
	}
	return s.RequireNodes(f)
}

// RequireNodes returns ErrTooNew, naming an outdated node, unless all registered nodes have f.
func (s *State) RequireNodes(f Feature) error {
	if f <= 1 {
		return nil
	}
	for n := range s.Nodes() {
		if n.CommandVersion != 0 && n.CommandVersion < f {
			return tooNew(f, cmp.Or(n.DisplayName, n.Name), n.CommandVersion)
		}
	}
	return nil
}

// Knows reports whether all registered nodes have f.
func (s *State) Knows(f Feature) bool { return s.RequireNodes(f) == nil }

// MayStore reports whether the broker may write the stored formats of f without being asked. It is
// true once the metadata has that version, because older releases then refuse the data anyway.
func (s *State) MayStore(f Feature) bool { return s.version >= f }

// FeatureOfArgument returns the feature that a queue argument needs, or 0. With an empty value it
// returns what the argument needs whatever its value is.
func FeatureOfArgument(name, value string) (f Feature) {
	for _, k := range gatedKeys {
		if name != "" && k.argument == name && (k.value == "" || k.value == value) {
			f = max(f, k.feature)
		}
	}
	return f
}

// FeatureOfShovel returns the feature that the keys of a shovel's definition need, or 0. An older
// release does not run a shovel with an unknown key, whatever its value is.
func FeatureOfShovel(definition []byte) Feature {
	var keys map[string]json.RawMessage
	_ = json.Unmarshal(definition, &keys) // no release runs an unreadable one
	for _, k := range []string{"src-declarations", "dest-declarations", "src-consumer-name", "src-delete-after-duration"} {
		if keys[k] != nil {
			return FeatureRabbit43
		}
	}
	return 0
}

// needs collects the greatest version among the features that a command uses.
type needs struct{ version uint32 }

func (n *needs) always(f Feature) { n.version = max(n.version, f) }

func (n *needs) when(used bool, f Feature) {
	if used {
		n.always(f)
	}
}

func (n *needs) patterns(patterns ...string) {
	n.when(slices.ContainsFunc(patterns, pcre.Needed), FeatureLookaround)
	n.when(slices.ContainsFunc(patterns, pcre.NeedsTranslation), FeatureTranslation)
}

// keys adds the gated keys of a policy's definition, or of a set of limits.
func (n *needs) keys(object []byte, limits bool) {
	var keys map[string]any
	if json.Unmarshal(object, &keys) != nil {
		return
	}
	for _, k := range gatedKeys {
		name := k.policy
		if limits {
			name = k.limit
		}
		n.when(name != "" && keys[name] != nil && (k.value == "" || keys[name] == k.value), k.feature)
	}
}

func (n *needs) arguments(encoded []byte) {
	args, _ := wire.ParseTable(encoded) // unreadable arguments have no effect
	for _, f := range args {
		n.always(FeatureOfArgument(f.Name, f.Value.Str))
	}
}

// routesAs reports whether x has a type, or delays messages and then routes like that type.
func (x *Exchange) routesAs(kind string) bool {
	args, _ := wire.ParseTable(x.Arguments) // unreadable arguments have no effect
	inner, _ := args.Get("x-delayed-type")
	return x.Type == kind || inner.Str == kind
}

// versionOf returns the least version that can apply c.
func versionOf(c Command) uint32 {
	n := needs{version: 1}
	n.when(storesManagedBy(c), FeatureManaged)
	switch c := c.(type) {
	case Initialize:
		n.when(c.ClusterID != "", FeatureNodes)
	case PutNode, SetDraining, MoveQueue, EnsureClusterID:
		n.always(FeatureNodes)
	case RemoveNode:
		n.always(FeatureNodes)
		n.when(c.KeepExchanges, FeatureStores)
		n.when(c.Heir != "", FeatureHeirs)
	case StartNode:
		n.when(c.Run != 0, FeatureRuns)
	case DeclareReplicaGroup:
		n.always(FeatureReplicas)
		n.when(c.Exact, FeatureRegrouping)
		n.when(c.Streams || c.Except != 0, FeatureStreams)
		n.when(c.OrOlder, FeatureOlderGroups)
	case ChangeReplicaGroup:
		n.always(FeatureReplicas)
		n.when(c.Size != 0 || c.Preferred != "", FeatureResizing)
	case DropReplicaGroup:
		n.always(FeatureDropping)
	case DeclareQueue:
		n.arguments(c.Queue.Arguments)
		n.when(len(c.Queue.Former) > 0, FeatureAltering)
		n.when(c.Queue.Group != 0, FeatureReplicas)
		n.when(c.Queue.TwoPriorities, FeatureTwoPriorities)
		n.when(c.Queue.StrictPriorities, FeatureRabbit43)
		n.when(c.Queue.IsStream(), FeatureStreams)
		n.when(c.Queue.Role() == RoleMQTTStore, FeatureMQTT)
		n.when(c.Queue.HoldsRecords(), FeatureRecords)
		n.when(c.Queue.RetainsNothing(), FeatureWills)
	case DeleteQueue:
		n.when(c.Shelve != 0, FeatureUndo)
	case DeleteExchange:
		n.when(c.Shelve != 0, FeatureMoreShelves)
	case SetQueueArguments:
		n.always(FeatureMQTT)
		n.arguments(c.Arguments)
		n.when(c.Replaces != 0 || len(c.Former) > 0, FeatureAltering)
	case SetExchangeArguments:
		n.always(FeatureAltering)
	case RenewExchange:
		n.always(FeatureRenewals)
	case ConvertQueue:
		n.always(FeatureReplicas)
		n.when(c.Attempt != 0, FeatureReturns)
		n.when(c.Noted, FeatureNotes)
		n.when(c.Store, FeatureStores)
	case ReturnQueue:
		n.always(FeatureReturns)
	case RegroupQueue:
		n.always(FeatureRegrouping)
	case DeclareExchange:
		n.when(c.Exchange.Sequencer != "", FeatureSequencers)
		n.when(len(c.Exchange.Former) > 0, FeatureAltering)
		n.when(c.Group != 0, FeatureStores)
		n.when(c.Exchange.Type == "x-federation-upstream", FeatureJobs)
		n.when(c.Exchange.routesAs("x-jms-topic"), FeatureSelectors)
	case SetBehaviour:
		n.always(max(FeatureLevels, Feature(c.Release)))
	case SetZone, PinQueues, markRelease04:
		n.always(FeaturePlacement)
	case PauseQueue:
		n.always(FeatureMending)
	case KeepExchanges:
		n.always(FeatureKeeping)
	case PutVHost:
		n.when(c.VHost.Policies != PoliciesUnsettled, FeatureChoice)
		n.when(c.VHost.DefaultQueueType == TypeStream, FeatureStreams)
	case SettlePolicies:
		n.always(FeatureChoice)
	case PutPolicy:
		n.patterns(c.Policy.Pattern)
		n.keys(c.Policy.Definition, false)
	case PutParameter:
		n.when(c.Parameter.Enabled(), FeatureJobs)
		if c.Parameter.HoldsUndoDefaults() {
			n.always(FeatureUndo)
			n.keys(c.Parameter.Value, false)
		}
		if p := &c.Parameter; p.Component == "vhost-limits" || p.Component == "user-limits" {
			n.keys(p.Value, true)
		} else if p.Component == "shovel" && p.Enabled() {
			n.always(FeatureOfShovel(p.Value))
		}
	case AssignJobs, CountMoved:
		n.always(FeatureJobs)
	case UpdatePairing:
		n.always(FeaturePairs)
	case WhilePaired:
		n.always(max(FeaturePairs, versionOf(c.Command)))
	case Transaction:
		n.always(FeatureTransactions)
		for _, part := range c.Commands {
			n.always(versionOf(part))
		}
	case UpdateMigration:
		n.always(FeatureMigrations)
	case PutUser:
		n.when(c.User.HashAlgorithm == HashMD5, FeatureMD5)
	case SetPermission:
		n.patterns(c.Permission.Configure, c.Permission.Write, c.Permission.Read)
	case SetTopicPermission:
		names := strings.NewReplacer("{username}", "x", "{vhost}", "x")
		n.patterns(names.Replace(c.TopicPermission.Write), names.Replace(c.TopicPermission.Read))
	}
	return n.version
}

func tooNew(version uint32, node string, its uint32) error {
	return fmt.Errorf("%w: it needs version %d, and node %q has version %d: upgrade or remove that node first",
		ErrTooNew, version, node, its)
}

// HidesKeys reports whether message records may contain hidden keys, and headers the field types L
// and U. All nodes must support them, and the metadata must already be too new for older releases,
// which would mistake the keys for part of the message.
func (s *State) HidesKeys() bool {
	if s.Require(FeatureHiddenKeys) != nil {
		return false
	}
	for v := range s.VHosts() {
		if v.Policies != PoliciesUnsettled { // introduced by the same version
			return true
		}
	}
	return false
}

// EnableEnvelopes returns a command whose only effect is that [State.AllowsEnvelopes] becomes true.
// Any command of that version has this effect; this one drops group 0, which never exists.
func EnableEnvelopes() Command { return DropReplicaGroup{} }

// AllowsEnvelopes reports whether records may have an envelope (see block.Record). It is true once
// a command of FeatureEnvelopes has been committed. The leader accepts such a command only if all
// nodes know that version, and older releases cannot load the metadata afterwards.
func (s *State) AllowsEnvelopes() bool { return s.version >= FeatureEnvelopes }
