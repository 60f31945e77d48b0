package meta

import "math"

// VHostIdentity tells a vhost from earlier ones with the same name. Stats and records are kept
// under it, because the users of a later vhost must not see them.
type VHostIdentity struct {
	Name string
	ID   uint64 // see VHost.ID
}

// Identity returns the identity of v.
func (v *VHost) Identity() VHostIdentity { return VHostIdentity{v.Name, v.ID} }

// VHostIdentity returns the identity of the vhost with this name. If there is none, the result
// equals no vhost's identity, and owns nothing.
func (s *State) VHostIdentity(name string) VHostIdentity {
	if v := s.VHost(name); v != nil {
		return v.Identity()
	}
	return VHostIdentity{name, math.MaxUint64}
}

// HasVHost reports whether v still exists.
func (s *State) HasVHost(v VHostIdentity) bool { return s.VHostIdentity(v.Name) == v }

// Owns reports whether the id of a queue or vhost under v's name is not from an earlier vhost.
func (v VHostIdentity) Owns(id uint64) bool { return id >= v.ID }

// wantsID is the ID in an encoded PutVHost. An entry without it predates the IDs, and must take no
// number when it is replayed: all later queues would get other ids than their messages have.
const wantsID = 1

// vhostID returns the ID for a vhost that is about to be stored.
func (t *txn) vhostID(v *VHost) uint64 {
	if old, ok := find(t.vhosts, v.Name); ok {
		return old.ID
	}
	if t.version < FeatureVHostIDs || v.ID != wantsID {
		return 0
	}
	t.lastQueue++
	return t.lastQueue
}
