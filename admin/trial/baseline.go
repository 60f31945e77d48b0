package trial

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster/meta"
)

// maxBaseline keeps the encoding of a baseline within one metadata command.
const maxBaseline = 250_000

// baseline has the sorted hashes of the queues, exchanges and routes that were to be imported. If
// the brokers differ later, it says which of them has changed. It also has the users that the import
// has added.
type baseline []uint64

func newBaseline(topologies ...*migrate.Topology) (b baseline) {
	for _, t := range topologies {
		for p, traits := range t.Places {
			b = append(b, placeID(p))
			if p.Exchange {
				b = append(b, typeID(p, traits))
			}
		}
		for r := range t.Routes {
			b = append(b, routeID(r))
		}
	}
	slices.Sort(b)
	return slices.Compact(b)
}

// withUsers adds the users that a trial has added, as far as there is room.
func (b baseline) withUsers(trial string, added []string, s *meta.State) baseline {
	for _, name := range added {
		if u := s.User(name); u != nil && len(b) < maxBaseline {
			b = append(b, userID(trial, u))
		}
	}
	slices.Sort(b)
	return b
}

// userID changes with the password and the tags.
func userID(trial string, u *meta.User) uint64 {
	return hash(append([]string{trial, u.Name, string(u.PasswordHash)}, u.Tags...)...)
}

func hash(parts ...string) uint64 {
	h := fnv.New64a()
	for _, part := range parts {
		h.Write([]byte(part))
		h.Write([]byte{0})
	}
	return h.Sum64()
}

func placeID(p migrate.Place) uint64 { return hash(p.VHost, p.Name, strconv.FormatBool(p.Exchange)) }

func typeID(p migrate.Place, t migrate.Traits) uint64 {
	return hash(p.VHost, p.Name, "type", t.RoutesAs)
}

func routeID(r migrate.Route) uint64 {
	return hash(r.From.VHost, r.From.Name, r.To.Name, strconv.FormatBool(r.To.Exchange), r.Key, r.Arguments, strconv.FormatBool(r.Alternate))
}

func (b baseline) has(id uint64) bool {
	_, ok := slices.BinarySearch(b, id)
	return ok
}

func (b baseline) hasQueue(vhost, name string) bool {
	return b.has(placeID(migrate.Place{VHost: vhost, Name: name}))
}

func (b baseline) encode() (encoded []byte) {
	for _, id := range b {
		encoded = binary.BigEndian.AppendUint64(encoded, id)
	}
	return encoded
}

func decodeBaseline(encoded []byte) (b baseline) {
	for ; len(encoded) >= 8; encoded = encoded[8:] {
		b = append(b, binary.BigEndian.Uint64(encoded))
	}
	return b
}

// compare finds the imported queues that a message has reached at only one broker. It sorts both lists.
func (b baseline) compare(about subject, there, here []string) suspect {
	s := suspect{subject: about}
	slices.Sort(there)
	slices.Sort(here)
	for _, name := range there {
		if !b.hasQueue(about.vhost, name) {
			s.partial = true
		} else if _, both := slices.BinarySearch(here, name); !both {
			s.missing = append(s.missing, name)
		}
	}
	for _, name := range here {
		if _, both := slices.BinarySearch(there, name); !both && b.hasQueue(about.vhost, name) {
			s.extra = append(s.extra, name)
		}
	}
	return s
}

// withoutExchange describes a message whose exchange does not exist here.
func (b baseline) withoutExchange(about subject) suspect {
	return suspect{subject: about, partial: true, noExchange: b.has(placeID(about.source()))}
}
