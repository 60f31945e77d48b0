package api

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/features"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// getOverview returns totals. A user without monitoring rights gets those of the visible virtual
// hosts, and no listeners.
func getOverview(c *call) (any, error) {
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	o := newObject(only.top(), 24)
	o.add("management_version", c.api.Version)
	o.add("rates_mode", "basic")
	o.add("sample_retention_policies", obj("global", []any{600, 3600, 28800, 86400}, "basic", []any{600, 3600}, "detailed", []any{600}))
	o.add("exchange_types", exchangeTypes())
	o.add("product_name", c.api.Product)
	o.add("product_version", c.api.Version)
	o.add("rabbitmq_version", c.api.Version)
	o.add("release_series_support_status", "supported")
	o.add("brokerd_version", c.api.Host.Usage().Release)
	o.add("erlang_version", goVersion)
	o.add("erlang_full_version", goVersion)
	o.add("cluster_name", c.api.Broker.ClusterName())
	o.add("cluster_tags", c.clusterTags())
	o.add("node_tags", showTags(c.api.NodeTags))
	o.add("crypto_lib_version", goVersion)
	o.add("default_queue_type", cmp.Or(c.api.Broker.QueueTypeIn(""), meta.TypeClassic))
	o.add("is_op_policy_updating_enabled", true)
	o.add("node", c.ownName())
	o.add("statistics_db_event_queue", 0)
	brief := c.query.Get("disable_stats") == "true"
	o.add("disable_stats", brief)
	o.add("enable_queue_totals", brief && c.query.Get("enable_queue_totals") == "true")
	members := c.members(func(membership.NodeStatus) bool { return true })
	if err := c.addTotals(o, members, brief); err != nil || brief {
		return o, err
	}
	if c.isMonitor() {
		listeners, contexts := []*object{}, []*object{}
		for _, m := range members {
			name := nodeName(&m.NodeStatus)
			listeners = append(listeners, listenersOf(name, m.status)...)
			contexts = append(contexts, contextsOf(name, m.status)...)
		}
		o.add("listeners", listeners)
		o.add("contexts", contexts)
	}
	return o, nil
}

func (c *call) addTotals(o *object, members []*member, brief bool) error {
	var n adminv1.ObjectCounts
	var ready, unacked, delayed uint64
	sums := traffic{disk: &adminv1.Churn{}}
	for _, m := range members {
		n.Connections += m.status.GetObjects().GetConnections()
		n.Channels += m.status.GetObjects().GetChannels()
		n.Consumers += m.status.GetObjects().GetConsumers()
		ready += m.status.GetMessagesReady()
		unacked += m.status.GetMessagesUnacknowledged()
		delayed += m.status.GetMessagesDelayed()
		sums.disk = rates.Sum(sums.disk, m.status.GetChurn())
		sums.add(m.status)
	}
	churn, ofAllNodes := sums.disk, sums.history
	if !c.isMonitor() {
		own, err := c.ownTotals(&n)
		if err != nil {
			return err
		}
		ready, unacked, delayed, sums = own.ready, own.unacked, own.delayed, own.traffic
	}
	for vhost := range c.vhosts() {
		n.Queues += uint64(c.api.Broker.VHostUsage(vhost).Queues)
		n.Exchanges++ // the default exchange
		if !c.isAdministrator() {
			for range c.state().ExchangesIn(vhost) {
				n.Exchanges++
			}
		}
	}
	if c.isAdministrator() {
		n.Exchanges += uint64(c.state().NumExchanges())
	}
	if brief {
		o.add("object_totals", obj("connections", n.GetConnections(), "exchanges", n.GetExchanges(), "queues", n.GetQueues()))
		return nil
	}
	o.add("object_totals", obj("channels", n.GetChannels(), "connections", n.GetConnections(), "consumers", n.GetConsumers(),
		"exchanges", n.GetExchanges(), "queues", n.GetQueues()))
	lengths := newObject(nil, 7)
	c.lengths(lengths, ready, unacked, delayed, sums.rates, sums.history)
	o.add("queue_totals", lengths)
	c.addStats(o, sums, false)
	rates := newObject(nil, 14)
	c.churn(rates, churn, ofAllNodes)
	o.add("churn_rates", rates)
	return nil
}

type totals struct {
	ready, unacked, delayed uint64
	traffic
}

// chartedVHosts is the most vhosts for which ownTotals fetches histories.
const chartedVHosts = 16

// ownTotals sums the messages in the user's vhosts, and counts the user's own clients in n.
func (c *call) ownTotals(n *adminv1.ObjectCounts) (t totals, err error) {
	vhosts, err := c.listedVHosts()
	if err != nil {
		return t, err
	}
	for _, v := range vhosts {
		t.ready += v.GetMessagesReady()
		t.unacked += v.GetMessagesUnacknowledged()
		t.delayed += v.GetMessagesDelayed()
		t.n, t.rates = rates.Sum(t.n, v.GetMessages()), rates.Sum(t.rates, v.GetRates())
	}
	if len(vhosts) <= chartedVHosts {
		for _, v := range vhosts {
			r, err := adminv1.NewVHostServiceClient(c.admin).GetVHost(c.ctx(), &adminv1.GetVHostRequest{Name: v.GetName(), WithHistory: true})
			if err != nil {
				return t, err
			}
			t.history = append(t.history, r.GetHistories()...)
		}
	}
	channels, err := c.channels("", "")
	if err != nil {
		return t, err
	}
	r, err := adminv1.NewConnectionServiceClient(c.admin).ListConnections(c.ctx(), &adminv1.ListConnectionsRequest{PageSize: 1})
	n.Connections, n.Channels, n.Consumers = r.GetTotalSize(), uint64(len(channels)), 0
	for _, ch := range channels {
		n.Consumers += uint64(ch.GetConsumers())
	}
	return t, err
}

func exchangeTypes() []*object {
	var list []*object
	for _, name := range exchange.Names() {
		if name == exchange.Upstream { // only links declare it
			continue
		}
		list = append(list, obj("name", name, "description", "exchange of type "+name, "enabled", true))
	}
	return list
}

// protocols maps listeners to RabbitMQ's protocol names.
var protocols = func() map[string]string {
	m := map[string]string{"http": "http", "https": "https", "metrics": "http/prometheus", "metrics/ssl": "https/prometheus", "cluster": "clustering"}
	for _, k := range ports.All {
		m[k.Name], m[k.TLSName] = k.Name, k.TLSName
	}
	m["amqps"] = "amqp/ssl"
	return m
}()

func listenersOf(node string, s *adminv1.GetNodeStatusResponse) (list []*object) {
	for _, l := range s.GetListeners() {
		if protocol := protocols[l.GetProtocol()]; protocol != "" {
			host, port := ports.Split(l.GetAddress())
			list = append(list, obj("node", node, "protocol", protocol, "ip_address", host, "port", port, "socket_opts", obj(),
				"tls", strings.HasSuffix(protocol, "/ssl") || strings.HasPrefix(protocol, "https")))
		}
	}
	return list
}

func showTags(tags []string) *object {
	o := obj()
	for _, tag := range tags {
		key, value, _ := strings.Cut(tag, "=")
		o.add(key, value)
	}
	return o
}

// clusterTags returns the global parameter cluster_tags if it is an object, or else the setting.
func (c *call) clusterTags() any {
	var tags map[string]json.RawMessage
	if p := c.state().Parameter("", "", "cluster_tags"); p == nil || json.Unmarshal(p.Value, &tags) != nil || tags == nil {
		return showTags(c.api.ClusterTags)
	}
	return tags
}

func getClusterName(c *call) (any, error) { return obj("name", c.api.Broker.ClusterName()), nil }

// clusterName is the global parameter with the name of the cluster.
const clusterName = "cluster_name"

func putClusterName(c *call) (any, error) {
	f := c.fields("name")
	name := f.text("name")
	if f.err != nil {
		return nil, f.err
	}
	value, err := json.Marshal(name)
	if err != nil {
		return nil, err
	}
	_, err = adminv1.NewParameterServiceClient(c.admin).PutParameter(c.ctx(), &adminv1.PutParameterRequest{
		Parameter: &adminv1.Parameter{Name: clusterName, Value: string(value)}})
	return nil, err
}

// getExtensions exists for old versions of rabbitmqadmin.
func getExtensions(*call) (any, error) { return []*object{obj("javascript", "dispatcher.js")}, nil }

// getLogin reports whether the page has single sign-on.
func getLogin(c *call) (any, error) {
	return obj("oauth_enabled", len(c.api.clients()) > 0, "enable_uaa", false, "uaa_client_id", "", "uaa_location", ""), nil
}

func listFeatureFlags(c *call) (any, error) {
	return answerItems(c, slices.Values(features.Flags), func(name string, only *columns) *object {
		o := newObject(only, 6)
		o.add("name", name)
		o.add("state", "enabled")
		o.add("stability", "required")
		o.add("require_level", "hard")
		o.add("experiment_level", "supported")
		o.add("callbacks", []any{})
		o.add("provided_by", "brokerd")
		o.add("desc", "")
		o.add("doc_url", "")
		return o
	})
}

func listDeprecated(c *call) (any, error) {
	return answerItems(c, slices.Values(features.AllDeprecated), func(f features.Deprecated, only *columns) *object {
		o := newObject(only, 6)
		o.add("name", f.Name)
		o.add("state", f.State)
		o.add("deprecation_phase", f.Phase)
		o.add("provided_by", f.ProvidedBy)
		o.add("desc", "")
		o.add("doc_url", "")
		return o
	})
}

func enableFeatureFlag(c *call) (any, error) {
	if !slices.Contains(features.Flags, c.params["name"]) && c.params["name"] != "all" {
		return nil, bad("unsupported")
	}
	return nil, nil
}

// rebalance spreads the queues over the nodes in the background.
func rebalance(c *call) (any, error) {
	a, ctx := c.api, membership.WithActor(c.api.life, c.user.Name)
	c.api.log.Info("admin change", "user", c.user.Name, "address", c.r.RemoteAddr, "method", "POST /api/rebalance/queues")
	c.audit(audit.Entry{Kind: audit.Change, Action: "RebalanceQueues"})
	a.errand.Go(func() {
		if err := a.Broker.Leaders().Rebalance(ctx, leadership.RebalanceFilter{}, nil); err != nil {
			a.log.Warn("rebalancing queues failed", "error", err)
		}
	})
	return nil, nil
}

func nothing(*call) (any, error)      { return nil, nil }
func emptyList(*call) (any, error)    { return []any{}, nil }
func getVersion(c *call) (any, error) { return c.api.Version, nil }
