package ldap

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"

	goldap "github.com/go-ldap/ldap/v3"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// activeDirectory answers like a server with that product's limits, for a user in these groups.
type activeDirectory []string

func (groups activeDirectory) search(q *goldap.SearchRequest) (*goldap.SearchResult, error) {
	const maxPage, maxRange = 1000, 1500
	r, from := new(goldap.SearchResult), 0
	if q.Scope == goldap.ScopeBaseObject {
		_, _ = fmt.Sscanf(q.Attributes[0], "memberOf;range=%d-*", &from) // the first request has no range
		to, name := min(from+maxRange, len(groups)), "memberOf"
		if to < len(groups) {
			name += fmt.Sprintf(";range=%d-%d", from, to-1)
		} else if from > 0 {
			name += fmt.Sprintf(";range=%d-*", from)
		}
		r.Entries = append(r.Entries, goldap.NewEntry(q.BaseDN, map[string][]string{"memberOf": nil, name: groups[from:to]}))
		return r, nil
	}
	paging, _ := goldap.FindControl(q.Controls, goldap.ControlTypePaging).(*goldap.ControlPaging)
	if paging != nil {
		from, _ = strconv.Atoi(string(paging.Cookie))
	}
	to := min(from+maxPage, len(groups))
	for _, dn := range groups[from:to] {
		r.Entries = append(r.Entries, goldap.NewEntry(dn, nil))
	}
	if to < len(groups) && paging == nil {
		return r, goldap.NewError(goldap.LDAPResultSizeLimitExceeded, errors.New("size limit"))
	} else if to < len(groups) {
		r.Controls = append(r.Controls, &goldap.ControlPaging{Cookie: []byte(strconv.Itoa(to))})
	}
	return r, nil
}

func TestPagesAndRangesGiveEveryGroup(t *testing.T) {
	for _, n := range []int{1, 1001, 1500, maxGroups, 3001} {
		var groups activeDirectory
		for i := range n {
			groups = append(groups, fmt.Sprint("cn=", i))
		}
		if got, err := (&reading{search: groups.search}).values("cn=ann", "memberOf"); !slices.Equal(got, groups) {
			t.Errorf("got %d values of %d, %v", len(got), n, err)
		}
		found, err := (&reading{search: groups.search}).entries(goldap.SearchRequest{Scope: goldap.ScopeWholeSubtree})
		whole := slices.EqualFunc(found, groups, func(e *goldap.Entry, dn string) bool { return e.DN == dn })
		if n <= maxGroups && !whole || n > maxGroups && err != errTooMany {
			t.Errorf("got %d entries of %d, %v", len(found), n, err)
		}
	}
}

func TestPartNeverPassesForTheWhole(t *testing.T) {
	for _, names := range [][]string{{"member;range=0-0", "cn"}, {"member;range=0-x"}, {"member;range=0-0"}} { // the last repeats
		r := new(reading)
		r.search = func(*goldap.SearchRequest) (*goldap.SearchResult, error) {
			return &goldap.SearchResult{Entries: []*goldap.Entry{goldap.NewEntry("cn=g", map[string][]string{names[min(r.rounds, len(names))-1]: {"v"}})}}, nil
		}
		if got, err := r.values("cn=g", "member"); err == nil {
			t.Errorf("the answers %q give %q", names, got)
		}
	}
	r := &reading{search: func(q *goldap.SearchRequest) (_ *goldap.SearchResult, err error) {
		if len(q.Controls) == 0 { // with paging, this server stops at its limit in silence
			err = goldap.NewError(goldap.LDAPResultSizeLimitExceeded, errors.New("size limit"))
		}
		return &goldap.SearchResult{Entries: []*goldap.Entry{goldap.NewEntry("cn=g", nil)}}, err
	}}
	if got, err := r.entries(goldap.SearchRequest{}); err == nil {
		t.Errorf("a search that was cut short gives %d entries", len(got))
	}
}
