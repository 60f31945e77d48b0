package majority

import (
	"slices"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// flaw says why a member is not a voter with all its data, or "" if it is one. Lag is no flaw: a
// member gets its vote only after it has caught up, and any follower trails under load.
func flaw(m *adminv1.Member) string {
	switch {
	case !m.GetOnline():
		return "is down"
	case m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED:
		return "has not opened its copy"
	case m.GetFault() != "":
		return "has an incomplete copy (" + m.GetFault() + ")"
	case !m.GetVoter():
		return "has no vote yet"
	}
	return ""
}

// Copies counts the members that vote and have all their data, and says what the others lack.
func Copies(members []*adminv1.Member) (whole int, flaws string) {
	var list []string
	for _, m := range members {
		if why := flaw(m); why != "" {
			list = append(list, m.GetNode()+" "+why)
		}
	}
	return len(members) - len(list), strings.Join(list, ", ")
}

// LastCopy returns a Shortfall if the node may have the only whole copy of a group. It is the rule
// for data that must not be lost, but need not be available.
func (d Departure) LastCopy(members []*adminv1.Member) *Shortfall {
	i := slices.IndexFunc(members, func(m *adminv1.Member) bool { return m.GetNode() == d.Node })
	if i < 0 || members[i].GetFault() != "" {
		return nil
	}
	others := slices.Delete(slices.Clone(members), i, i+1)
	whole, flaws := Copies(others)
	switch {
	case whole > 0:
		return nil
	case len(others) > 0:
		return &Shortfall{Reason: flaws}
	case d.Way == Remove: // a stop loses nothing, and a leave makes copies first
		return &Shortfall{Reason: "it is the only member", Lasting: true}
	}
	return nil
}
