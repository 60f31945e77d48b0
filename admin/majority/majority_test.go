package majority

import (
	"strings"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestGroup has node a go. Each member is a name, and after a colon what is special about it.
func TestGroup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		way           Way
		members, want string
		lasting       bool
	}{
		{Stop, "a", "", false},
		{Stop, "a b c", "", false},
		{Stop, "a b c d e:down", "", false},
		{Stop, "b c:down d:down", "", false},
		{Stop, "a b", "1 of 2 voters", true},
		{Stop, "a b c:down", "c is down", false},
		{Stop, "a b c:drained", "c is drained", false},
		{Stop, "a b c:behind", "c is not known to have caught up", false},
		{Stop, "a b c:closed", "c has not opened", false},
		{Stop, "a b c:removed,leaving d:new", "c was removed", false},
		{Stop, "a b c:leaving d:new", "2 of 4 voters", false},
		{Stop, "a b c:leaving", "1 of 2 voters", false},
		{Stop, "a b:new c:new", "0 of 1 voters", false},
		{Leave, "a b", "", false},
		{Leave, "a b c:down", "1 of 2 voters", false},
		{Leave, "a b c d:down", "", false},
		{Remove, "a:down b c:drained", "", false},
		{Remove, "a:down b c d:new", "", false},
		{Remove, "a:down b c:down", "c is down", false},
		{Remove, "a:down b", "1 of 2 voters", true},
	} {
		d := Departure{Node: "a", Way: c.way}
		var members []*adminv1.Member
		for word := range strings.FieldsSeq(c.members) {
			name, traits, _ := strings.Cut(word, ":")
			is := func(trait string) bool { return strings.Contains(traits, trait) }
			m := &adminv1.Member{Node: name, Voter: !is("new"), Level: !is("behind"), Leaving: is("leaving")}
			if !is("closed") {
				m.Role = adminv1.MemberRole_MEMBER_ROLE_FOLLOWER
			}
			members = append(members, m)
			n := &adminv1.Node{Name: name, State: adminv1.NodeState_NODE_STATE_RUNNING}
			switch {
			case is("removed"):
				continue
			case is("down"):
				n.State = adminv1.NodeState_NODE_STATE_UNREACHABLE
			case is("drained"):
				n.State = adminv1.NodeState_NODE_STATE_DRAINING
			}
			d.Nodes = append(d.Nodes, n)
		}
		got := d.Group(members)
		if (got == nil) != (c.want == "") || got != nil && (!strings.Contains(got.Reason, c.want) || got.Lasting != c.lasting) {
			t.Errorf("way %d, %s: got %+v, want %q, lasting %v", c.way, c.members, got, c.want, c.lasting)
		}
	}
}
