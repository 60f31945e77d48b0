package ldap

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/pcre"
)

// Queries are RabbitMQ's queries with lists in place of tuples, as in ["in_group", "cn=a,dc=b"].
// Tags is a list of pairs of a tag and a query. An empty Topic allows all, the others nothing.
type Queries struct{ VHost, Resource, Topic, Tags []any }

// queries are compiled Queries.
type queries struct {
	vhost, resource, topic query
	tags                   map[string]query
	allTopics, perClient   bool
}

type (
	// query yields errMissing if it depends on an entry that does not exist. That allows nothing,
	// even below "not", so a misspelt group grants no right.
	query func(*evaluation) (bool, error)
	// operand yields texts, with variables passed through escape.
	operand func(e *evaluation, escape func(string) string) ([]string, error)
)

// evaluation is the input of a query.
type evaluation struct {
	conn  *conn // if nil, a query that reads the directory yields errNeedsServer
	vars  variables
	trace *auth.Trace
}

var errNeedsServer = errors.New("the query reads the directory")

// decide returns nil if q is true.
func (e *evaluation) decide(what string, q query) error {
	ok, err := q(e)
	if err != nil && !errors.Is(err, errMissing) {
		return err
	}
	if e.trace.Addf("the query for %s gives %v", what, cmp.Or[any](err, ok)); !ok || err != nil {
		return auth.ErrLoginRefused
	}
	return nil
}

// compiler keeps the first mistake that it finds.
type compiler struct {
	groupBase string
	err       error
}

func (o *Options) compileQueries() (*queries, error) {
	q := &o.Queries
	if len(q.VHost)+len(q.Resource)+len(q.Topic)+len(q.Tags) == 0 {
		return nil, nil
	}
	c := compiler{groupBase: cmp.Or(o.GroupBase, o.UserBase)}
	optional := func(x []any) query {
		if len(x) == 0 {
			x = []any{"constant", false}
		}
		return c.query(x)
	}
	out := &queries{vhost: optional(q.VHost), resource: optional(q.Resource), topic: optional(q.Topic), tags: map[string]query{},
		allTopics: len(q.Topic) == 0 || fmt.Sprint(q.Topic) == "[constant true]",
		perClient: strings.Contains(fmt.Sprint(q.VHost, q.Resource), "client_id")}
	for _, item := range q.Tags {
		pair := c.list(item, 2, 2)
		out.tags[c.text(pair[0])] = c.query(pair[1])
	}
	return out, c.err
}

func (c *compiler) fail(x any, want string) {
	c.err = cmp.Or(c.err, fmt.Errorf("queries: %v is not %s", x, want))
}

const maxItems = 1000

// list returns at least least items, even after a mistake.
func (c *compiler) list(x any, least, most int) []any {
	items, ok := x.([]any)
	if !ok || len(items) < least || len(items) > most {
		c.fail(x, fmt.Sprintf("a list of %d to %d items", least, most))
		return make([]any, least)
	}
	return items
}

func (c *compiler) text(x any) string {
	switch x.(type) {
	case string, bool, int:
	default:
		c.fail(x, "a text")
	}
	return fmt.Sprint(x)
}

func (c *compiler) query(x any) query {
	argument := func() any { return c.list(x, 2, 2)[1] }
	switch name := c.text(c.list(x, 1, maxItems)[0]); name {
	case "constant":
		if value := c.text(argument()); value == "true" || value == "false" {
			return func(*evaluation) (bool, error) { return value == "true", nil }
		}
	case "not":
		inner := c.query(argument())
		return func(e *evaluation) (bool, error) {
			ok, err := inner(e)
			return !ok, err
		}
	case "and", "or":
		return c.junction(name == "or", c.list(argument(), 0, maxItems))
	case "for":
		return c.cases(c.list(argument(), 0, maxItems))
	case "equals", "match":
		return c.comparison(name == "match", c.list(x, 3, 3)[1:])
	case "exists":
		return c.lookup(name, c.list(x, 2, 2)[1:])
	case "in_group":
		return c.lookup(name, c.list(x, 2, 3)[1:])
	case "in_group_nested":
		if c.groupBase == "" {
			c.fail(x, "possible without group_base")
		}
		return c.lookup(name, c.list(x, 2, 4)[1:])
	}
	c.fail(x, "a query")
	return nil
}

// junction stops at the first part that gives decisive.
func (c *compiler) junction(decisive bool, items []any) query {
	var parts []query
	for _, item := range items {
		parts = append(parts, c.query(item))
	}
	return func(e *evaluation) (_ bool, missing error) {
		for _, part := range parts {
			if ok, err := part(e); errors.Is(err, errMissing) {
				missing = err
			} else if err != nil || ok == decisive {
				return ok, err
			}
		}
		return !decisive, missing
	}
}

// cases takes the first [variable, value, query] that fits.
func (c *compiler) cases(items []any) query {
	if len(items) == 0 {
		return func(*evaluation) (bool, error) { return false, fmt.Errorf("the list of 'for': %w", errMissing) }
	}
	first := c.list(items[0], 3, 3)
	variable, value, then, rest := c.text(first[0]), c.text(first[1]), c.query(first[2]), c.cases(items[1:])
	return func(e *evaluation) (bool, error) {
		got, ok := e.vars[variable]
		if !ok {
			return false, fmt.Errorf("variable %s: %w", variable, errMissing)
		}
		if got == value {
			return then(e)
		}
		return rest(e)
	}
}

var scopes = map[string]int{"subtree": goldap.ScopeWholeSubtree, "singlelevel": goldap.ScopeSingleLevel, "onelevel": goldap.ScopeSingleLevel}

func (c *compiler) lookup(name string, items []any) query {
	args := []string{"", "member", "subtree"}
	for i, item := range items {
		args[i] = c.text(item)
	}
	scope, ok := scopes[strings.ReplaceAll(args[2], "_", "")]
	if !ok {
		c.fail(args[2], "subtree or single_level")
	}
	filter := "(" + args[1] + "={user_dn})"
	if name == "exists" {
		filter = anyEntry
	}
	return func(e *evaluation) (ok bool, err error) {
		if e.conn == nil {
			return false, errNeedsServer
		}
		dn := e.vars.dn(args[0])
		defer func() { e.trace.Addf("%s '%s': %v", name, dn, cmp.Or[any](err, ok)) }()
		if name == "in_group_nested" {
			groups, err := e.conn.groups(e.vars, c.groupBase, scope, filter, true)
			if ok = slices.Contains(groups, normal(dn)); !ok && err == nil {
				_, err = e.conn.values(dn, noAttributes)
			}
			return ok, err
		}
		found, err := e.conn.search(dn, goldap.ScopeBaseObject, e.vars.fill(filter, goldap.EscapeFilter), noAttributes)
		return len(found) > 0, err
	}
}

// comparison is true if any text on the left equals, or matches, any on the right.
func (c *compiler) comparison(match bool, items []any) query {
	left, right, escape := c.operand(items[0]), c.operand(items[1]), verbatim
	if match {
		escape = regexp.QuoteMeta
	}
	return func(e *evaluation) (bool, error) {
		texts, err := left(e, verbatim)
		others, otherErr := right(e, escape)
		if err := cmp.Or(err, otherErr); err != nil {
			return false, err
		}
		return slices.ContainsFunc(others, func(other string) bool {
			if !match {
				return slices.Contains(texts, other)
			}
			re, err := pcre.Compile(other)
			return err == nil && slices.ContainsFunc(texts, re.MatchString)
		}), nil
	}
}

func (c *compiler) operand(x any) operand {
	switch items, _ := x.([]any); {
	case len(items) == 3 && items[0] == "attribute":
		dn, attribute := c.text(items[1]), c.text(items[2])
		return func(e *evaluation, _ func(string) string) ([]string, error) {
			if e.conn == nil {
				return nil, errNeedsServer
			}
			return e.conn.values(e.vars.dn(dn), attribute)
		}
	case len(items) == 2 && items[0] == "string":
		x = items[1]
	}
	pattern := c.text(x)
	return func(e *evaluation, escape func(string) string) ([]string, error) {
		return []string{e.vars.fill(pattern, escape)}, nil
	}
}
