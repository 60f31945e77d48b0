package admin

import (
	"fmt"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	leads   = adminv1.MemberRole_MEMBER_ROLE_LEADER
	follows = adminv1.MemberRole_MEMBER_ROLE_FOLLOWER
)

// TestMergeMembers has three nodes tell what they know. One has led before and does not know yet
// that n4 is a member.
func TestMergeMembers(t *testing.T) {
	t.Parallel()
	lag := uint64(3)
	views := [][]*adminv1.Member{
		{{Node: "n1", Voter: true, Role: leads, Term: 2, LastIndex: 90, Level: true}, {Node: "n2", Voter: true}, {Node: "n3", Voter: true}},
		{{Node: "n1", Voter: true, LagEntries: &lag}, {Node: "n2", Voter: true, Role: leads, Term: 3, LastIndex: 80}, {Node: "n3", Voter: true}, {Node: "n4"}},
		nil,
		{{Node: "n1"}, {Node: "n2"}, {Node: "n3", Role: follows, Term: 3, LastIndex: 95}},
	}
	shown := ""
	for _, m := range mergeMembers(views, []string{"n1", "n2", "n3", "n5"}) {
		shown += fmt.Sprintln(m.GetNode(), m.GetRole(), m.GetVoter(), m.GetLastIndex(), m.GetLagEntries())
	}
	if want := `n1 MEMBER_ROLE_LEADER true 90 3
n2 MEMBER_ROLE_LEADER true 80 0
n3 MEMBER_ROLE_FOLLOWER true 95 0
n4 MEMBER_ROLE_UNSPECIFIED false 0 0
n5 MEMBER_ROLE_UNSPECIFIED false 0 0
`; shown != want {
		t.Errorf("got\n%swant\n%s", shown, want)
	}
}

// TestLatestMember: an entry of a later election counts more than a long log.
func TestLatestMember(t *testing.T) {
	t.Parallel()
	members := []*adminv1.Member{
		{Node: "lost", LastTerm: 9, LastIndex: 900},
		{Node: "long", Online: true, LastTerm: 3, LastIndex: 120},
		{Node: "late", Online: true, LastTerm: 4, LastIndex: 100},
		{Node: "early", Online: true, LastTerm: 4, LastIndex: 99},
		{Node: "silent", Online: true},
	}
	if got := latestMember(members); got != "late" {
		t.Errorf("got %s, want late", got)
	}
	if got := latestMember(members[:1]); got != "" {
		t.Errorf("a lost member goes on: %s", got)
	}
}
