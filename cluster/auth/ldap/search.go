package ldap

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"
)

// variables are the values of the placeholders in patterns.
type variables map[string]string

const userDN = "user_dn"

func variablesOf(name string) variables {
	v := variables{"username": name}
	if domain, user, ok := strings.Cut(name, `\`); ok {
		v["ad_domain"], v["ad_user"] = domain, user
	}
	return v
}

var placeholder = regexp.MustCompile(`\$?\{[a-z_.]+\}`)

// fill replaces {name} and ${name} in one pass, so a value cannot introduce a placeholder.
func (v variables) fill(pattern string, escape func(string) string) string {
	return placeholder.ReplaceAllStringFunc(pattern, func(p string) string {
		if value, ok := v[strings.Trim(p, "${}")]; ok {
			return escape(value)
		}
		return p
	})
}

func verbatim(s string) string { return s }

func onlyName(pattern string) bool { return strings.TrimPrefix(pattern, "$") == "{username}" }

// dn fills the pattern of a DN. The user's DN is escaped already.
func (v variables) dn(pattern string) string {
	if onlyName(pattern) && v["username"] == v[userDN] {
		return v[userDN]
	}
	escaped := maps.Clone(v)
	for name, value := range v {
		if name != userDN {
			escaped[name] = goldap.EscapeDN(value)
		}
	}
	return escaped.fill(pattern, verbatim)
}

// normal returns a text that is equal for different spellings of a DN.
func normal(dn string) string {
	if parsed, err := goldap.ParseDN(dn); err == nil {
		for _, rdn := range parsed.RDNs {
			for _, a := range rdn.Attributes {
				a.Value = strings.ToLower(a.Value)
			}
		}
		return parsed.String()
	}
	return dn
}

const (
	anyEntry     = "(objectClass=*)"
	noAttributes = "1.1" // RFC 4511, 4.5.1.8
	// maxGroups bounds the groups of one user, and the entries of any search.
	maxGroups = 2000
	// membersPerSearch bounds the size of a filter for nested groups.
	membersPerSearch = 50
)

// errMissing means that an entry does not exist, is on another server, or is hidden from the reader.
var errMissing = errors.New("no such entry")

func (c *conn) search(base string, scope int, filter, attribute string) ([]*goldap.Entry, error) {
	found, err := (&reading{search: c.Search}).entries(goldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: []string{attribute}})
	if err != nil {
		return nil, fmt.Errorf("search in '%s': %w", base, err)
	}
	return found, nil
}

// values returns an attribute of an entry.
func (c *conn) values(dn, attribute string) ([]string, error) {
	values, err := (&reading{search: c.Search}).values(dn, attribute)
	if err != nil {
		return nil, fmt.Errorf("search in '%s': %w", dn, err)
	}
	return values, nil
}

// groups returns the normal DNs of the groups that filter finds for the user. With nested it goes
// on with those groups in the user's place. It visits each once, so cycles end.
func (c *conn) groups(v variables, base string, scope int, filter string, nested bool) (groups []string, _ error) {
	v = maps.Clone(v)
	for members := []string{v[userDN]}; len(members) > 0; {
		n, filters := min(len(members), membersPerSearch), ""
		for _, member := range members[:n] {
			v[userDN] = member
			filters += v.fill(filter, goldap.EscapeFilter)
		}
		members = members[n:]
		found, err := c.search(base, scope, "(|"+filters+")", noAttributes)
		if err != nil {
			return nil, err
		}
		for _, e := range found {
			if dn := normal(e.DN); !slices.Contains(groups, dn) {
				if groups = append(groups, dn); nested {
					members = append(members, e.DN)
				}
			}
		}
		if len(groups) > maxGroups {
			return nil, fmt.Errorf("the user is in more than %d groups", maxGroups)
		}
	}
	return groups, nil
}
