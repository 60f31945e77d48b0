package meta

import (
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/internal/sorted"
)

// The broker keeps its own records in streams that belong to no vhost and share one replica group.
// State hides both, so that no listing or count of queues shows them. Code that decides whether data
// is safe must use QueuesWithRecords and GroupsWithRecords.

// The group's id is from a range of its own, at the end of the 23 bits that the store allows.
const (
	recordGroups     = 1 << 20
	firstRecordGroup = 1<<23 - recordGroups
	recordGroupSize  = 3
)

// IsRecordGroup reports whether the replica group with this id holds the broker's records.
func IsRecordGroup(id uint64) bool { return id-firstRecordGroup < recordGroups }

// HoldsRecords reports whether q is a stream of the broker's records.
func (q *Queue) HoldsRecords() bool { return IsRecordGroup(q.Group) }

// DeclareRecords returns the command that creates a stream of records unless it exists. If there is
// no group for it yet, node becomes the preferred leader of a new one.
func DeclareRecords(name string, arguments []byte, node string) Command {
	return DeclareQueue{Queue{Name: name, Type: TypeStream, Durable: true, Arguments: arguments, Leader: node, Group: firstRecordGroup}}
}

func (t *txn) declareRecords(q *Queue) (Result, error) {
	if old, ok := find(t.queues, "", q.Name); ok {
		return Result{Queue: old}, nil
	}
	if _, err := needNode(t, q.Leader); err != nil {
		return Result{}, err
	}
	t.lastQueue++
	g, ok := t.replicaGroups.Last()
	if !ok || !IsRecordGroup(g.ID) {
		members := complete([]string{q.Leader}, recordGroupSize, under(t.nodes, nil), nil, q.Leader)
		g = &ReplicaGroup{ID: firstRecordGroup + t.lastQueue%recordGroups, Members: members, Founders: members,
			Preferred: q.Leader, Size: recordGroupSize, Streams: true}
		put(t, t.replicaGroups, g)
	}
	q.ID, q.Leader, q.Group = t.lastQueue, "", g.ID
	t.putQueue(q)
	return Result{Created: true, Queue: q}, nil
}

// dropRecords deletes the streams of records that are in a group.
func (t *txn) dropRecords(group uint64) {
	for _, q := range under(t.queues, key("")) {
		if q.Group == group && q.HoldsRecords() {
			t.drop(q)
		}
	}
}

// RecordStream returns a stream of records, or nil if there is none.
func (s *State) RecordStream(name string) *Queue { return get(s.queues, "", name) }

// RecordStreams yields all streams of records.
func (s *State) RecordStreams() iter.Seq[*Queue] {
	return except(sorted.Under(s.queues, key("")), func(q *Queue) bool { return q.Shelved != nil })
}

// RecordGroup returns the group of the streams of records, or nil if there is none.
func (s *State) RecordGroup() *ReplicaGroup {
	if g, ok := s.replicaGroups.Last(); ok && IsRecordGroup(g.ID) {
		return g
	}
	return nil
}

// BinPrefix begins the names of the streams of records in which undo keeps messages.
const BinPrefix = "undo/"

// Bin is what the name of such a stream says.
type Bin struct {
	Kind  string
	VHost VHostIdentity
	Queue string
}

// StreamName returns the name of the stream.
func (b Bin) StreamName() string {
	return fmt.Sprintf("%s%s/%d/%d/%s%s", BinPrefix, b.Kind, b.VHost.ID, len(b.VHost.Name), b.VHost.Name, b.Queue)
}

// Bin reverses StreamName. It returns false if q is no bin.
func (q *Queue) Bin() (Bin, bool) {
	if !q.HoldsRecords() || !strings.HasPrefix(q.Name, BinPrefix) {
		return Bin{}, false
	}
	parts := strings.SplitN(q.Name, "/", 5)
	if len(parts) < 5 {
		return Bin{}, false
	}
	id, _ := strconv.ParseUint(parts[2], 10, 64) // StreamName has written both numbers
	cut, _ := strconv.Atoi(parts[3])
	return Bin{parts[1], VHostIdentity{Name: parts[4][:cut], ID: id}, parts[4][cut:]}, true
}

// HoldsMessages reports whether a replica group has a queue, a stream, a shelf or a bin of undo.
func (s *State) HoldsMessages(group uint64) bool {
	if !IsRecordGroup(group) {
		return s.QueuesInGroup(group) > 0
	}
	for q := range s.RecordStreams() {
		if strings.HasPrefix(q.Name, BinPrefix) {
			return true
		}
	}
	return false
}

// DescribeRecords names, for operators, what the RecordGroup holds.
func (s *State) DescribeRecords() string {
	if g := s.RecordGroup(); g != nil && s.HoldsMessages(g.ID) {
		return "the messages that undo keeps, the audit trail and the other records"
	}
	return "the audit trail and the other records"
}

// QueuesWithRecords is AllQueues with the streams of records and the shelves.
func (s *State) QueuesWithRecords() iter.Seq[*Queue] { return sorted.Under(s.queues, nil) }

// GroupsWithRecords is ReplicaGroups with the RecordGroup.
func (s *State) GroupsWithRecords() iter.Seq[*ReplicaGroup] {
	return sorted.Under(s.replicaGroups, nil)
}

// except leaves the hidden values out.
func except[T any](all iter.Seq[T], hidden func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for v := range all {
			if !hidden(v) && !yield(v) {
				return
			}
		}
	}
}
