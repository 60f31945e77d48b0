package ldap

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/brokerd/brokerd/cluster/auth"
)

// user is a user who has logged in.
type user struct {
	*Directory
	vars               variables
	bindName, password string // kept only to read as the user
	// outdated means that the password has stopped working. More binds could lock the account.
	outdated atomic.Bool
}

// Login implements auth.Provider.
func (d *Directory) Login(ctx context.Context, given auth.Credentials) (account *auth.Account, err error) {
	switch {
	case !given.Verified && given.Password == "":
		return nil, auth.Refused("the password is empty") // a server takes that for an anonymous bind
	case given.Name != strings.TrimSpace(given.Name):
		return nil, auth.Refused("the name begins or ends with a space") // which a server ignores
	case given.Verified && d.opts.ReadAs == "user" && d.opts.BindDN == "":
		return nil, auth.Refused("a login without a password needs auth.ldap.bind_dn, or read_as: anonymous")
	}
	err = d.pool.do(ctx, func(c *conn) error {
		given.Trace.Addf("server %s", c.server)
		u := &user{Directory: d, vars: variablesOf(given.Name)}
		if err := u.identify(c, given); err != nil {
			return err
		}
		account = &auth.Account{Name: u.vars["username"]}
		if d.queries != nil {
			return u.applyQueries(c, account, given)
		}
		return u.applyRules(c, account, given.Trace)
	})
	return account, err
}

// identify checks the password and finds the user's entry. It leaves c bound for reading.
func (u *user) identify(c *conn, given auth.Credentials) error {
	o := &u.opts
	if o.takesAsDN(given.Name) {
		u.vars[userDN] = given.Name
	}
	if !given.Verified {
		if err := u.checkPassword(c, given); err != nil {
			return err
		}
	}
	if u.password == "" {
		if err := u.bindReader(c); err != nil {
			return err
		}
	}
	if u.vars[userDN] == "" {
		if err := u.find(c, given.Trace); err != nil {
			return err
		}
	}
	// A pattern yields a DN for any name. A reload must be able to read the entry, so a login that
	// could not be reloaded fails now, not later.
	unseen := o.UserFilter == "" && (given.Verified || len(o.Rules) > 0 && o.ReadAs != "user")
	if !unseen && o.NameAttribute == "" {
		return nil
	}
	names, err := c.values(u.vars[userDN], cmp.Or(o.NameAttribute, noAttributes))
	switch {
	case errors.Is(err, errMissing):
		return auth.Refused("%w", err)
	case err != nil || o.NameAttribute == "":
		return err
	case len(names) != 1:
		return auth.Refused("'%s' has %d values of %s, not one", u.vars[userDN], len(names), o.NameAttribute)
	}
	u.vars["username"] = names[0]
	return nil
}

// NamesCanBeDNs reports whether WholeDNs has an effect. With a search, another pattern for the bind or
// a name from an attribute, the password of one entry could gain the rights of another.
func (o *Options) NamesCanBeDNs() bool {
	return o.UserFilter == "" && o.NameAttribute == "" && onlyName(o.UserDN) && onlyName(cmp.Or(o.UserBind, o.UserDN))
}

// takesAsDN reports whether name is the user's DN.
func (o *Options) takesAsDN(name string) bool {
	if o.WholeDNs == nil || !o.NamesCanBeDNs() {
		return false
	}
	dn, err := goldap.ParseDN(name)
	return err == nil && len(dn.RDNs) > 0 && o.WholeDNs()
}

func (u *user) checkPassword(c *conn, given auth.Credentials) error {
	var name string
	switch pattern := cmp.Or(u.opts.UserBind, u.opts.UserDN); {
	case u.vars[userDN] != "":
		name = u.vars[userDN]
	case pattern == "":
		if err := c.bindAccount(u.opts.BindDN, u.opts.BindPassword); err != nil {
			return err
		}
		if err := u.find(c, given.Trace); err != nil {
			return err
		}
		name = u.vars[userDN]
	case strings.Contains(pattern, "="):
		name = u.vars.dn(pattern)
	case strings.Contains(given.Name, "="):
		return auth.Refused("the name contains '=', and could be the DN of any entry")
	default: // Active Directory's user@domain or DOMAIN\user
		name = u.vars.fill(pattern, verbatim)
	}
	if err := c.bindUser(name, given.Password); err != nil {
		return err
	}
	given.Trace.Addf("bind as '%s' succeeded", name)
	if u.opts.ReadAs == "user" {
		u.bindName, u.password = name, given.Password
	}
	return nil
}

// find sets the user's DN.
func (u *user) find(c *conn, t *auth.Trace) error {
	if u.opts.UserFilter == "" {
		u.vars[userDN] = u.vars.dn(u.opts.UserDN)
		return nil
	}
	filter := u.vars.fill(u.opts.UserFilter, goldap.EscapeFilter)
	found, err := c.search(u.opts.UserBase, goldap.ScopeWholeSubtree, filter, noAttributes)
	if err != nil {
		return err
	}
	if len(found) != 1 {
		return auth.Refused("%s finds %d entries in '%s', not one", filter, len(found), u.opts.UserBase)
	}
	u.vars[userDN] = found[0].DN
	t.Addf("%s finds '%s'", filter, found[0].DN)
	return nil
}

func (u *user) groups(c *conn) ([]string, error) {
	o := &u.opts
	if len(o.ruleGroups()) == 0 {
		return nil, nil
	}
	if o.GroupBase != "" {
		return c.groups(u.vars, o.GroupBase, goldap.ScopeWholeSubtree, o.GroupFilter, o.Nested)
	}
	groups, err := c.values(u.vars[userDN], "memberOf")
	for i, dn := range groups {
		groups[i] = normal(dn)
	}
	return groups, err
}

func (u *user) applyRules(c *conn, a *auth.Account, t *auth.Trace) error {
	groups, err := u.groups(c)
	if err != nil {
		return err
	}
	for _, dn := range groups {
		t.Addf("member of '%s'", dn)
	}
	for i, r := range u.opts.Rules {
		verdict := "does not apply"
		if r.Group == auth.Any || r.User == a.Name || r.Group != "" && slices.Contains(groups, normal(r.Group)) {
			verdict, a.Rules, a.Tags = "applies", append(a.Rules, r), append(a.Tags, r.Tags...)
		}
		t.Addf("rule %d, for '%s', %s", i+1, r.Group+r.User, verdict)
	}
	slices.Sort(a.Tags)
	a.Tags, a.Reload = slices.Compact(a.Tags), u.opts.ReadAs != "user"
	return nil
}

func (u *user) applyQueries(c *conn, a *auth.Account, given auth.Credentials) error {
	e := &evaluation{c, maps.Clone(u.vars), given.Trace}
	if given.VHost != "" {
		e.vars["vhost"] = given.VHost
	}
	for _, tag := range slices.Sorted(maps.Keys(u.queries.tags)) {
		if err := e.decide("tag "+tag, u.queries.tags[tag]); err == nil {
			a.Tags = append(a.Tags, tag)
		} else if !answered(err) {
			return err
		}
	}
	a.Ask, a.AllTopics = u.ask, u.queries.allTopics
	return nil
}

var errOutdated = errors.New("the password of the login no longer works")

func (u *user) ask(ctx context.Context, client auth.Credentials, q auth.Question) error {
	e := &evaluation{vars: maps.Clone(u.vars), trace: client.Trace}
	e.vars["vhost"] = q.VHost
	if client.ClientID != "" {
		e.vars["client_id"], e.vars["variable_map.client_id"] = client.ClientID, client.ClientID
	}
	query, what := u.queries.vhost, "vhost '"+q.VHost+"'"
	if q.Kind != auth.KindVHost {
		query, what = u.queries.resource, q.Op.String()+" on "+q.Kind+" '"+q.Name+"'"
		e.vars["resource"], e.vars["name"], e.vars["permission"] = q.Kind, q.Name, q.Op.String()
	}
	if q.Kind == auth.KindTopic {
		query = u.queries.topic
		e.vars["routing_key"], e.vars["variable_map.username"], e.vars["variable_map.vhost"] = q.Key, u.vars["username"], q.VHost
	}
	if err := e.decide(what, query); !errors.Is(err, errNeedsServer) {
		return err
	}
	if u.outdated.Load() {
		return errOutdated
	}
	err := u.pool.do(ctx, func(c *conn) (err error) {
		if e.conn = c; u.password == "" {
			err = u.bindReader(c)
		} else if err = c.bindUser(u.bindName, u.password); errors.Is(err, auth.ErrLoginRefused) {
			u.outdated.Store(true)
		}
		if err != nil {
			return err
		}
		return e.decide(what, query)
	})
	if u.outdated.Load() {
		return errOutdated // a refusal would be cached for the user's newer logins too
	}
	return err
}
