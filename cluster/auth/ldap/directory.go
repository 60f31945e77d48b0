package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/brokerd/brokerd/cluster/auth"
)

// Options configure a Directory. docs/reference/configuration.md describes them under auth.ldap.
type Options struct {
	Servers     []string
	StartTLS    bool
	TLS         *tls.Config
	PoolSize    int // at least 1
	IdleTimeout time.Duration

	BindDN, BindPassword string // the broker's account; empty for an anonymous bind
	ReadAs               string // "user", "account" or "anonymous"; otherwise the account if there is one

	UserDN, UserBind, UserBase, UserFilter, NameAttribute string
	// WholeDNs, if set, reports whether a name may be a DN where UserDN is nothing but the name.
	WholeDNs func() bool

	GroupBase, GroupFilter string
	Nested                 bool
	Rules                  []auth.Rule
	Queries                Queries
}

// Directory is the client of a set of servers with the same content.
type Directory struct {
	opts    Options
	pool    pool
	queries *queries // nil with rules
}

// New checks the options. The Directory connects when it is first asked.
func New(o Options) (_ *Directory, err error) {
	if !slices.Contains([]string{"user", "account", "anonymous"}, o.ReadAs) {
		if o.ReadAs = "account"; o.BindDN == "" {
			o.ReadAs = "user"
		}
	}
	d := &Directory{opts: o}
	d.pool = pool{opts: &d.opts, turns: make(chan struct{}, o.PoolSize), idle: make(chan *conn, o.PoolSize)}
	for i, server := range o.Servers {
		u, err := url.Parse(strings.TrimSuffix(server, "/"))
		if err != nil || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Hostname() == "" || u.User != nil || u.Path != "" {
			return nil, fmt.Errorf("servers: item %d is not ldap://HOST[:PORT] or ldaps://HOST[:PORT]", i+1)
		}
		d.pool.servers = append(d.pool.servers, u)
	}
	if d.queries, err = o.compileQueries(); err != nil {
		return nil, err
	}
	if d.queries != nil && len(o.Rules) > 0 {
		return nil, errors.New("set either rules or queries")
	}
	return d, o.check()
}

func (o *Options) check() error {
	switch {
	case len(o.Servers) == 0:
		return errors.New("servers is empty")
	case o.UserDN == "" && o.UserFilter == "":
		return errors.New("set user_dn, or user_base and user_filter")
	case o.UserFilter != "" && o.UserBase == "":
		return errors.New("user_filter needs user_base")
	case (o.BindDN == "") != (o.BindPassword == ""):
		return errors.New("bind_dn and bind_password need each other")
	}
	v := variablesOf(`a\b`)
	for _, pattern := range []string{o.UserDN, o.UserBind, o.UserFilter} {
		if pattern != "" && v.fill(pattern, verbatim) == pattern {
			return fmt.Errorf("%q lacks {username}, so all names would be the same user", pattern)
		}
	}
	for _, filter := range []string{o.UserFilter, o.GroupFilter} {
		if _, err := goldap.CompileFilter(cmp.Or(filter, anyEntry)); err != nil {
			return fmt.Errorf("filter %q: %w", filter, err)
		}
	}
	for _, group := range o.ruleGroups() {
		if _, err := goldap.ParseDN(group); err != nil {
			return fmt.Errorf("rules: the group %q is not a DN", group)
		}
	}
	return nil
}

// ruleGroups returns the groups that the rules name.
func (o *Options) ruleGroups() (groups []string) {
	for _, r := range o.Rules {
		if r.Group != "" && r.Group != auth.Any {
			groups = append(groups, r.Group)
		}
	}
	return groups
}

// Name implements auth.Provider.
func (*Directory) Name() string { return "ldap" }

// Connections implements auth.Pooled.
func (d *Directory) Connections() int { return d.opts.PoolSize }

// PerClient implements auth.Provider.
func (d *Directory) PerClient() bool { return d.queries != nil && d.queries.perClient }

// Close implements auth.Provider.
func (d *Directory) Close() { d.pool.take(nil) }

// Check implements auth.Provider. It asks every server for the entries that the options name,
// unless only users may read them.
func (d *Directory) Check(ctx context.Context) error {
	o := &d.opts
	check := func(c *conn) error {
		if o.ReadAs == "user" && o.BindDN == "" {
			_, err := c.values("", noAttributes)
			if e, ok := errors.AsType[*goldap.Error](err); ok && e.ResultCode < goldap.ErrorNetwork || errors.Is(err, errMissing) {
				return nil // the server has answered
			}
			return err
		}
		err := c.bindAccount(o.BindDN, o.BindPassword)
		for _, dn := range append(o.ruleGroups(), o.UserBase, o.GroupBase) {
			if err == nil && dn != "" && o.ReadAs != "user" {
				_, err = c.values(dn, noAttributes)
			}
		}
		return err
	}
	problems := make([]error, len(d.pool.servers))
	var wg sync.WaitGroup
	for i, server := range d.pool.servers {
		wg.Go(func() {
			if err := d.pool.doAt(ctx, server, check); err != nil {
				problems[i] = fmt.Errorf("%s: %w", server, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(problems...)
}

func (c *conn) bindAccount(dn, password string) error {
	_, err := c.SimpleBind(&goldap.SimpleBindRequest{Username: dn, Password: password, AllowEmptyPassword: dn == ""})
	if err != nil {
		return fmt.Errorf("the broker's bind as '%s': %w", cmp.Or(dn, "anonymous"), err)
	}
	return nil
}

func (c *conn) bindUser(name, password string) error {
	err := c.Bind(name, password)
	if e, ok := errors.AsType[*goldap.Error](err); ok && goldap.IsErrorAnyOf(e, goldap.LDAPResultInvalidCredentials, goldap.LDAPResultInvalidDNSyntax,
		goldap.LDAPResultNoSuchObject, goldap.LDAPResultInappropriateAuthentication, goldap.LDAPResultUnwillingToPerform, goldap.LDAPResultConstraintViolation) {
		return auth.Refused("bind as '%s': %s", name, strings.TrimSpace(fmt.Sprint(goldap.LDAPResultCodeMap[e.ResultCode], " ", e.Err)))
	}
	return err
}

// bindReader prepares c for reading without a user's password.
func (d *Directory) bindReader(c *conn) error {
	if d.opts.ReadAs == "anonymous" {
		return c.bindAccount("", "")
	}
	return c.bindAccount(d.opts.BindDN, d.opts.BindPassword)
}
