package ctl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var LimitsCommand = noun("limits", "limit", "Limits of virtual hosts and users", limitsList, limitsSet, limitsClear)

// Limit is one limit of a virtual host or user.
type Limit struct {
	kind, Name, Limit string
	Value             int64
	used, reached     any // nil unless it is a quota
}

var LimitColumns = output.Columns[Limit]{
	{Name: "kind", Get: func(l Limit) any { return l.kind }},
	{Name: "name", Get: func(l Limit) any { return l.Name }},
	{Name: "limit", Get: func(l Limit) any { return l.Limit }},
	{Name: "value", Get: func(l Limit) any { return l.Value }},
	{Name: "used", Get: func(l Limit) any { return l.used }, Extra: true},
	{Name: "reached", Get: func(l Limit) any { return l.reached }, Extra: true},
}

const (
	KindVHost = "vhost"
	KindUser  = "user"
)

func (c *Call) limits() adminv1.LimitServiceClient { return adminv1.NewLimitServiceClient(c.conn) }

// limitsOf makes a row of each limit.
func limitsOf(kind, name string, limits map[string]int64, usage map[string]*adminv1.QuotaUsage) []Limit {
	var list []Limit
	for l, value := range limits {
		row := Limit{kind: kind, Name: name, Limit: l, Value: value}
		if u := usage[l]; u != nil {
			row.used, row.reached = u.GetUsed(), u.GetReached()
		}
		list = append(list, row)
	}
	slices.SortFunc(list, func(a, b Limit) int { return strings.Compare(a.Limit, b.Limit) })
	return list
}

// VHostLimitPages lists the limits of a virtual host, or of all.
func (c *Call) VHostLimitPages(vhost string) Fetcher[Limit] {
	owners := pages(c, c.limits().ListVHostLimits, &adminv1.ListVHostLimitsRequest{Vhost: vhost}, (*adminv1.ListVHostLimitsResponse).GetLimits)
	return FlatMap(owners, func(l *adminv1.VHostLimits) []Limit {
		return limitsOf(KindVHost, l.GetVhost(), l.GetLimits(), l.GetUsage())
	})
}

// UserLimitPages lists the limits of a user, or of all.
func (c *Call) UserLimitPages(user string) Fetcher[Limit] {
	owners := pages(c, c.limits().ListUserLimits, &adminv1.ListUserLimitsRequest{User: user}, (*adminv1.ListUserLimitsResponse).GetLimits)
	return FlatMap(owners, func(l *adminv1.UserLimits) []Limit {
		return limitsOf(KindUser, l.GetUser(), l.GetLimits(), l.GetUsage())
	})
}

// Chained concatenates two lists. It marks the page tokens of the second with a prefix.
func Chained[T any](first, second Fetcher[T]) Fetcher[T] {
	const mark = "\x00"
	return func(token string) (Page[T], error) {
		if rest, ok := strings.CutPrefix(token, mark); ok {
			p, err := second(rest)
			if p.Next != "" {
				p.Next = mark + p.Next
			}
			return p, err
		}
		p, err := first(token)
		if p.Next == "" {
			p.Next = mark
		}
		return p, err
	}
}

var limitsList = Verb{
	Use: "list [vhost|user] [NAME]", Aliases: []string{"ls"}, Short: "List the limits of virtual hosts and users",
	Columns: LimitColumns.Names(),
	Example: "brokerctl limits list\nbrokerctl limits list user app --output json",
	Args:    AtMost(2, "a kind and a name"),
	Flags:   everyVHost,
	Run: func(c *Call) error {
		kind, name := c.Arg(0, ""), c.Arg(1, "")
		switch kind {
		case "":
			return List(c, LimitColumns, Chained(c.VHostLimitPages(c.ChosenVHost()), c.UserLimitPages("")))
		case KindVHost:
			if name == "" {
				name = c.ChosenVHost()
			}
			return List(c, LimitColumns, c.VHostLimitPages(name))
		case KindUser:
			return List(c, LimitColumns, c.UserLimitPages(name))
		}
		return Usagef("limits apply to a vhost or a user, not to %q", kind)
	},
}

// limitTarget reads vhost|user [NAME]; without a name a virtual host is that of --vhost.
func (c *Call) limitTarget() (kind, name string, rest []string, _ error) {
	if len(c.Args) == 0 || c.Args[0] != KindVHost && c.Args[0] != KindUser {
		return "", "", nil, Usagef("say whose limits: %s vhost|user NAME", c.Cmd.CommandPath())
	}
	kind, rest = c.Args[0], c.Args[1:]
	if len(rest) > 0 && !strings.Contains(rest[0], "=") {
		return kind, rest[0], rest[1:], nil
	}
	if kind == KindUser {
		return "", "", nil, Usagef("name the user: %s user NAME", c.Cmd.CommandPath())
	}
	return kind, c.VHost, rest, nil
}

var limitsSet = Verb{
	Use: "set vhost|user NAME LIMIT=VALUE...", Short: "Set limits of a virtual host or user, keeping its other limits",
	Long: "set sets max-connections and max-queues of a virtual host, or max-connections and max-channels of a user. 0 allows none, a\n" +
		"negative value removes the limit.\n\n" +
		"The quotas max-publish-rate (messages a second) and max-publish-bytes-rate slow down the publishers of a virtual host or user\n" +
		"in the whole cluster. max-stored-bytes blocks those of a virtual host whose queues hold that much.",
	Example: "brokerctl limits set vhost / max-connections=1000 max-queues=5000\nbrokerctl limits set user app max-channels=200 max-publish-rate=10000",
	Args:    cobra.ArbitraryArgs,
	Run: func(c *Call) error {
		kind, name, rest, err := c.limitTarget()
		if err != nil {
			return err
		}
		limits := map[string]int64{}
		for _, arg := range rest {
			l, value, ok := strings.Cut(arg, "=")
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil && strings.Contains(l, "bytes") {
				n, err = RabbitSize(value)
			}
			if !ok || l == "" || err != nil {
				return Usagef("%q is not LIMIT=NUMBER, such as max-connections=100", arg)
			}
			limits[l] = n
		}
		if len(limits) == 0 {
			return Usagef("give at least one limit, such as max-connections=100")
		}
		if err := c.SetLimits(kind, name, limits); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "kind", Value: kind}, {Name: "name", Value: name}}, "set limits of %s %q", kind, name)
	},
}

func (c *Call) SetLimits(kind, name string, limits map[string]int64) error {
	var err error
	if kind == KindUser {
		_, err = c.limits().SetUserLimits(c.Ctx, &adminv1.SetUserLimitsRequest{Limits: &adminv1.UserLimits{User: name, Limits: limits}})
	} else {
		_, err = c.limits().SetVHostLimits(c.Ctx, &adminv1.SetVHostLimitsRequest{Limits: &adminv1.VHostLimits{Vhost: name, Limits: limits}})
	}
	return err
}

// StoreUserLimits is SetLimits for RabbitMQ's tools, which read negative limits back.
func (c *Call) StoreUserLimits(user string, limits map[string]int64) error {
	_, err := c.limits().SetUserLimits(c.Ctx, &adminv1.SetUserLimitsRequest{
		Limits: &adminv1.UserLimits{User: user, Limits: limits}, KeepNegative: true})
	return err
}

var limitsClear = Verb{
	Use: "clear vhost|user NAME", Short: "Remove all limits of a virtual host or user",
	Example: "brokerctl limits clear user app",
	Args:    cobra.ArbitraryArgs,
	Run: func(c *Call) error {
		kind, name, rest, err := c.limitTarget()
		if err != nil {
			return err
		}
		if len(rest) > 0 {
			return Usagef("unexpected argument %q: clear removes all limits", rest[0])
		}
		if err := c.ClearLimits(kind, name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "kind", Value: kind}, {Name: "name", Value: name}}, "%s %q has no limits now", kind, name)
	},
}

func (c *Call) ClearLimits(kind, name string) error {
	var err error
	if kind == KindUser {
		_, err = c.limits().ClearUserLimits(c.Ctx, &adminv1.ClearUserLimitsRequest{User: name})
	} else {
		_, err = c.limits().ClearVHostLimits(c.Ctx, &adminv1.ClearVHostLimitsRequest{Vhost: name})
	}
	return err
}
