package meta

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Members compare a hash of their states at the same index, which shows a fork whatever its cause.
// The hash is the sum of one hash per entity, so a change costs only the entities that it touches,
// and a restored snapshot gives the same result as the log.
//
// It covers only fields that every release that can apply them also stores. A release drops from
// its snapshots the fields that it does not know, which must raise no alarm after its upgrade. Nor
// does it cover the cluster id, which Recover changes. A change to the covered fields requires a
// new HashVersion.

// HashVersion identifies the definition of the hash. Hashes of different versions do not compare.
const HashVersion = 1

// hasher collects the fields of an entity.
type hasher []byte

func (h hasher) text(fields ...string) hasher {
	for _, f := range fields {
		h = append(h.number(uint64(len(f))), f...)
	}
	return h
}

func (h hasher) bytes(b []byte) hasher { return append(h.number(uint64(len(b))), b...) }

func (h hasher) number(fields ...uint64) hasher {
	for _, n := range fields {
		h = binary.AppendUvarint(h, n)
	}
	return h
}

func (h hasher) flag(set bool) hasher {
	if set {
		return append(h, 1)
	}
	return append(h, 0)
}

// entityHash returns 0 for nil, and for the progress of migrations and the placement of jobs.
func entityHash(entity Entity) uint64 {
	h := make(hasher, 0, 256)
	switch e := entity.(type) {
	case *VHost:
		h = h.text("vhost", e.Name)
	case *User:
		h = h.text("user", e.Name).bytes(e.PasswordHash).text(e.Tags...)
	case *Permission:
		h = h.text("permission", e.VHost, e.User, e.Configure, e.Write, e.Read)
	case *TopicPermission:
		h = h.text("topic", e.VHost, e.User, e.Exchange, e.Write, e.Read)
	case *Exchange:
		h = h.text("exchange", e.VHost, e.Name, e.Type).bytes(e.Arguments).flag(e.Durable)
	case *Queue:
		h = h.text("queue", e.VHost, e.Name, e.Leader).bytes(e.Arguments).flag(e.Durable).number(e.ID, e.Group)
	case *Binding:
		h = h.text("binding", e.VHost, e.Source, e.Destination, e.RoutingKey).bytes(e.Arguments).number(uint64(e.DestinationKind))
	case *Policy:
		h = h.text("policy", e.VHost, e.Name, e.Pattern, e.ApplyTo).bytes(e.Definition).flag(e.Operator).number(uint64(e.Priority))
	case *Parameter:
		h = h.text("parameter", e.VHost, e.Component, e.Name).bytes(e.Value)
	case *Node:
		h = h.text("node", e.Name).number(e.Incarnation).flag(e.Ended)
	case *ReplicaGroup:
		h = h.text("group").number(e.ID).text(e.Members...)
	default:
		return 0
	}
	if name := ManagedBy(entity); name != "" { // releases without owners compute the same for the rest
		h = h.text("managed by", name)
	}
	return xxhash.Sum64(h)
}

func (s *scalars) hashChanges(changes []Change) {
	for _, c := range changes {
		s.hash += entityHash(c.After) - entityHash(c.Before)
	}
}

// fullHash includes the counters, which remember what was created and deleted again.
func (s *scalars) fullHash() uint64 {
	return xxhash.Sum64(make(hasher, 0, 32).number(s.hash, s.lastQueue, s.lastGroup))
}
