package api

import (
	"strings"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/cluster/auth"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// summarizeQueue returns a queue's diagnosis and effective settings, and the user's access.
func summarizeQueue(c *call) (any, error) {
	r, err := adminv1.NewQueueServiceClient(c.admin).GetQueue(c.ctx(), &adminv1.GetQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"]})
	if err != nil {
		return nil, err
	}
	why := c.diagnoser(c.params["vhost"], c.params["name"])(r.GetQueue())
	o := c.showAttention(r.GetQueue(), why)
	if changes := doctor.Changes(c.api.Broker, r.GetQueue(), why, c.isMonitor()); changes != nil {
		o.add("changes", changes)
	}
	inForce, err := adminv1.NewPolicyServiceClient(c.admin).GetEffectiveSettings(c.ctx(), &adminv1.GetEffectiveSettingsRequest{Vhost: c.params["vhost"],
		Target: &adminv1.GetEffectiveSettingsRequest_Queue{Queue: c.params["name"]}})
	if err != nil {
		return nil, err
	}
	departures, err := c.showDepartures()
	if err != nil {
		return nil, err
	}
	o.add("departures", departures)
	o.add("defaults", showSettings(inForce.GetDefaults()))
	o.add("settings", showSettings(r.GetSettings()))
	o.add("access", c.showAccess("queue"))
	if r.GetQueue().GetStream() != nil {
		o.add("stream", showStreamDetails(r.GetQueue()))
	}
	if hasStats(r.GetQueue()) {
		o.add("moving_to", orNull(r.GetQueue().GetMovingTo()))
		o.add("messages_copied", r.GetQueue().GetMessagesCopied())
		if books, err := getBooks(c); err == nil { // a stream has none
			o.add("books", books)
		}
	}
	return c.withFormer(o)
}

func summarizeExchange(c *call) (any, error) {
	r, err := adminv1.NewExchangeServiceClient(c.admin).GetExchange(c.ctx(), &adminv1.GetExchangeRequest{Vhost: c.params["vhost"], Name: c.exchangeName("name")})
	if err != nil {
		return nil, err
	}
	x := r.GetExchange()
	in, out := flowThrough(x)
	return c.withFormer(obj("vhost", x.GetVhost(), "name", x.GetName(), "type", x.GetType(), "bindings", x.GetBindings(), "in", in, "out", out,
		"settings", showSettings(r.GetSettings()), "access", c.showAccess("exchange"), "stores", showStores(x.GetStores())))
}

func showStores(stores []*adminv1.ExchangeStore) []*object {
	list := make([]*object, len(stores))
	for i, s := range stores {
		list[i] = obj("holds", s.GetHolds(), "queue", s.GetQueue(), "type", s.GetType(), "leader", orNull(s.GetLeader()),
			"members", s.GetMembers(), "online", s.GetOnline())
	}
	return list
}

// flowThrough returns an exchange's rates of published and routed messages, nil if unknown.
func flowThrough(x *adminv1.Exchange) (in, out any) {
	if x.GetMessages() == nil {
		return nil, nil
	}
	return x.GetRates().GetPublished(), x.GetRates().GetRouted()
}

func showSettings(settings []*adminv1.EffectiveSetting) []*object {
	list := make([]*object, len(settings))
	for i, s := range settings {
		var value any
		if s.GetValue() != "" {
			value = rawJSON(s.GetValue())
		}
		list[i] = obj("key", s.GetKey(), "value", value, "origin", strings.ToLower(strings.TrimPrefix(s.GetOrigin().String(), "SETTING_ORIGIN_")),
			"policy", s.GetPolicy(), "ignored", s.GetIgnored())
	}
	return list
}

// showAccess reports what the user may do with the path's resource; kind is "queue" or "exchange".
func (c *call) showAccess(kind string) *object {
	r := auth.Resource{Kind: kind, Name: c.params["name"], VHost: c.params["vhost"]}
	return obj("configure", c.user.Allows(auth.Configure, r), "write", c.user.Allows(auth.Write, r), "read", c.user.Allows(auth.Read, r))
}
