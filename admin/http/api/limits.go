package api

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/quota"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// limited is a virtual host or a user with its limits.
type limited struct {
	name   string
	limits cluster.Limits
}

func showLimits(l cluster.Limits) *object {
	o := newObject(nil, len(l))
	for _, k := range slices.Sorted(maps.Keys(l)) {
		o.add(string(k), l[k])
	}
	return o
}

func showUsage(quotas []quota.Status) *object {
	all := newObject(nil, len(quotas))
	for _, q := range quotas {
		all.add(q.Kind.String(), obj("used", q.Used, "reached", q.Reached))
	}
	return all
}

func answerLimits(c *call, kind string, all []limited) (any, error) {
	return answerItems(c, slices.Values(all), func(l limited, only *columns) *object {
		o := newObject(only, 2)
		o.add(kind, l.name)
		o.add("value", showLimits(l.limits))
		if quotas := c.api.Broker.Quotas().Of(quota.Owner{User: kind == "user", Name: l.name}); len(quotas) > 0 {
			o.add("usage", showUsage(quotas))
		}
		return o
	})
}

func listVHostLimits(c *call) (any, error) {
	var all []limited
	for vhost := range c.vhosts() {
		l := c.api.Broker.VHostLimits(vhost)
		// RabbitMQ shows limits that have become empty only in the list of all vhosts.
		if len(l) > 0 || (l != nil && c.likeRabbitMQ() && c.params["vhost"] == "") {
			all = append(all, limited{vhost, l})
		}
	}
	return answerLimits(c, "vhost", all)
}

func (c *call) limit() (map[string]int64, error) {
	f := c.fields("value")
	n, ok := f.values["value"].(json.Number)
	value, err := n.Int64()
	if !ok || err != nil {
		f.refuse("Validation failed\n\n%s should be a number, actually was %s\n", c.params["name"], f.raw("value"))
	}
	return map[string]int64{c.params["name"]: value}, f.err
}

func putVHostLimit(c *call) (any, error) {
	l, err := c.limit()
	if err != nil {
		return nil, err
	}
	_, err = adminv1.NewLimitServiceClient(c.admin).SetVHostLimits(c.ctx(), &adminv1.SetVHostLimitsRequest{
		Limits: &adminv1.VHostLimits{Vhost: c.params["vhost"], Limits: l}, KeepNegative: true})
	return nil, err
}

func deleteVHostLimit(c *call) (any, error) {
	vhost, name := c.params["vhost"], c.params["name"]
	l := c.api.Broker.VHostLimits(vhost)
	if _, set := l[cluster.Limit(name)]; !set {
		return nil, nil
	}
	if len(l) == 1 && c.likeRabbitMQ() { // the parameter stays
		_, err := adminv1.NewParameterServiceClient(c.admin).PutParameter(c.ctx(), &adminv1.PutParameterRequest{
			Parameter: &adminv1.Parameter{Vhost: vhost, Component: cluster.VHostLimitsComponent, Name: cluster.VHostLimitsName, Value: "{}"}})
		return nil, err
	}
	// No method clears a single limit, but a negative value removes it.
	_, err := adminv1.NewLimitServiceClient(c.admin).SetVHostLimits(c.ctx(), &adminv1.SetVHostLimitsRequest{
		Limits: &adminv1.VHostLimits{Vhost: vhost, Limits: map[string]int64{name: -1}}})
	return nil, err
}

// listUserLimits shows only the user's own limits, unless the user is a monitor.
func listUserLimits(c *call) (any, error) {
	one, named := c.params["user"]
	if err := c.existingUser(); err != nil {
		return nil, err
	}
	var all []limited
	for u := range c.state().Users() {
		if named && u.Name != one || u.Name != c.user.Key() && !c.isMonitor() {
			continue
		}
		if l := c.api.Broker.UserLimits(u.Name); len(l) > 0 {
			all = append(all, limited{u.Name, l})
		}
	}
	return answerLimits(c, "user", all)
}

func putUserLimit(c *call) (any, error) {
	if c.existingUser() != nil {
		return nil, bad("there is no user '%s'", c.params["user"])
	}
	l, err := c.limit()
	if err != nil {
		return nil, err
	}
	_, err = adminv1.NewLimitServiceClient(c.admin).SetUserLimits(c.ctx(), &adminv1.SetUserLimitsRequest{
		Limits: &adminv1.UserLimits{User: c.params["user"], Limits: l}, KeepNegative: true})
	return nil, err
}

func deleteUserLimit(c *call) (any, error) {
	user, name := c.params["user"], c.params["name"]
	if _, set := c.api.Broker.UserLimits(user)[cluster.Limit(name)]; !set {
		return nil, nil
	}
	_, err := adminv1.NewLimitServiceClient(c.admin).SetUserLimits(c.ctx(), &adminv1.SetUserLimitsRequest{
		Limits: &adminv1.UserLimits{User: user, Limits: map[string]int64{name: -1}}})
	return nil, err
}
