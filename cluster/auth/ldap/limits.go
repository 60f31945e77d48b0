package ldap

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"
)

const (
	// maxRounds bounds the requests for one search or attribute.
	maxRounds = 100
	// rangeOption follows the name of an attribute of which Active Directory returns only a part.
	rangeOption = ";range="
)

var errTooMany = fmt.Errorf("there are more than %d entries, or than the server returns in %d requests", maxGroups, maxRounds)

// reading gets one complete result from a server that limits its answers. A part must never pass
// for the whole, because a query below "not" would grant a right for what is missing.
type reading struct {
	search func(*goldap.SearchRequest) (*goldap.SearchResult, error)
	rounds int
}

// ask sends one request. The result is never nil.
func (r *reading) ask(q goldap.SearchRequest) (*goldap.SearchResult, error) {
	if r.rounds++; r.rounds > maxRounds {
		return new(goldap.SearchResult), errTooMany
	}
	q.SizeLimit, q.EnforceSizeLimit = maxGroups, true
	result, err := r.search(&q)
	if goldap.IsErrorAnyOf(err, goldap.LDAPResultNoSuchObject, goldap.LDAPResultInvalidDNSyntax) {
		err = errMissing
	} else if goldap.IsErrorWithCode(err, goldap.LDAPResultReferral) { // following it would send a password elsewhere
		err = fmt.Errorf("%w: the server refers to another one", errMissing)
	}
	return cmp.Or(result, new(goldap.SearchResult)), err
}

// entries returns all that q finds. Active Directory gives more than its limit in pages. OpenLDAP
// by default applies its limit to all pages together.
func (r *reading) entries(q goldap.SearchRequest) ([]*goldap.Entry, error) {
	first, err := r.ask(q)
	switch n := len(first.Entries); {
	case !goldap.IsErrorWithCode(err, goldap.LDAPResultSizeLimitExceeded) || n == 0:
		return first.Entries, err
	case n >= maxGroups:
		return nil, errTooMany
	}
	all, err := r.inPages(q, len(first.Entries))
	if goldap.IsErrorAnyOf(err, goldap.LDAPResultSizeLimitExceeded, goldap.LDAPResultAdminLimitExceeded) {
		all, err = r.inParts(q, first.Entries)
	}
	switch {
	case err != nil:
		return nil, err
	case len(all) > maxGroups:
		return nil, errTooMany
	case len(all) <= len(first.Entries): // the server has said that there are more
		return nil, errors.New("the server's size limit hides entries")
	}
	return all, nil
}

// inPages uses the control of RFC 2696.
func (r *reading) inPages(q goldap.SearchRequest, size int) (all []*goldap.Entry, _ error) {
	paging := goldap.NewControlPaging(uint32(size))
	for q.Controls = []goldap.Control{paging}; len(all) <= maxGroups; {
		page, err := r.ask(q)
		all = append(all, page.Entries...)
		next, _ := goldap.FindControl(page.Controls, goldap.ControlTypePaging).(*goldap.ControlPaging)
		if err != nil || next == nil || len(next.Cookie) == 0 {
			return all, err
		}
		paging.SetCookie(next.Cookie)
	}
	return nil, errTooMany
}

// inParts searches for the entries that are named like half of those seen, and then for the others.
func (r *reading) inParts(q goldap.SearchRequest, seen []*goldap.Entry) (all []*goldap.Entry, _ error) {
	var names strings.Builder
	for _, e := range seen[:(len(seen)+1)/2] {
		if dn, err := goldap.ParseDN(e.DN); err == nil && len(dn.RDNs) > 0 {
			a := dn.RDNs[0].Attributes[0]
			fmt.Fprintf(&names, "(%s=%s)", a.Type, goldap.EscapeFilter(a.Value))
		}
	}
	for _, q.Filter = range []string{"(&" + q.Filter + "(|" + names.String() + "))", "(&" + q.Filter + "(!(|" + names.String() + ")))"} {
		part, err := r.entries(q)
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return all, nil
}

// values returns an attribute of an entry, which may come in ranges such as "member;range=0-1499".
// The last one ends in "*".
func (r *reading) values(dn, attribute string) (all []string, _ error) {
	for wanted := attribute; wanted != ""; {
		found, err := r.ask(goldap.SearchRequest{BaseDN: dn, Scope: goldap.ScopeBaseObject, Filter: anyEntry, Attributes: []string{wanted}})
		if err != nil || len(found.Entries) == 0 {
			return nil, cmp.Or(err, errMissing)
		}
		complete := wanted == attribute // an entry may lack the attribute, but not a promised range
		wanted = ""
		for _, a := range found.Entries[0].Attributes {
			name, span, _ := strings.Cut(strings.ToLower(a.Name), rangeOption)
			if !strings.EqualFold(name, attribute) {
				continue
			}
			all = append(all, a.Values...)
			_, end, _ := strings.Cut(span, "-")
			if last, err := strconv.Atoi(end); err == nil {
				wanted = fmt.Sprintf("%s%s%d-*", attribute, rangeOption, last+1)
			} else if span != "" {
				complete = end == "*"
			}
		}
		if wanted == "" && !complete {
			return nil, fmt.Errorf("the server has returned only a part of %s", attribute)
		}
	}
	return all, nil
}
