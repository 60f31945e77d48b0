package api

import (
	"cmp"
	nethttp "net/http"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func listVHosts(c *call) (any, error) {
	return answerList(c, list[*adminv1.VHost]{
		all:  c.listedVHosts,
		name: (*adminv1.VHost).GetName,
		show: func(v *adminv1.VHost, only *columns) *object { return c.showVHost(v, nil, only) },
	})
}

// listedVHosts returns the vhosts that the user may list.
func (c *call) listedVHosts() ([]*adminv1.VHost, error) {
	return paging.All(c.ctx(), adminv1.NewVHostServiceClient(c.admin).ListVHosts,
		&adminv1.ListVHostsRequest{}, (*adminv1.ListVHostsResponse).GetVhosts)
}

func (c *call) showVHost(v *adminv1.VHost, h histories, only *columns) *object {
	o := newObject(only, 16)
	tags := v.GetTags()
	kind := cmp.Or(c.api.Broker.QueueTypeIn(v.GetName()), meta.TypeClassic)
	running := newObject(only.of("cluster_state"), 3)
	for _, n := range c.api.Broker.Cluster().Nodes() {
		if n.Reachable {
			running.add(nodeName(&n), "running")
		} else {
			running.add(nodeName(&n), "nodedown")
		}
	}
	o.add("cluster_state", running)
	o.add("default_queue_type", kind)
	o.add("description", v.GetDescription())
	metadata := obj("description", v.GetDescription(), "tags", tags, "default_queue_type", kind)
	if v.GetProtected() {
		metadata.add("protected_from_deletion", true)
	}
	o.add("metadata", metadata)
	o.add("name", v.GetName())
	o.add("protected_from_deletion", v.GetProtected())
	o.add("tags", tags)
	o.add("tracing", v.GetTracing())
	o.addOwner(v.GetOwner())
	c.lengths(o, v.GetMessagesReady(), v.GetMessagesUnacknowledged(), v.GetMessagesDelayed(), v.GetRates(), h)
	c.addStats(o, traffic{n: v.GetMessages(), rates: v.GetRates(), history: h}, false)
	c.rated(o, "recv_oct", v.GetReceivedBytes(), v.GetReceiveRate(), ofData, h, (*adminv1.Sample).GetReceivedBytes)
	c.rated(o, "send_oct", v.GetSentBytes(), v.GetSendRate(), ofData, h, (*adminv1.Sample).GetSentBytes)
	return o
}

func getVHost(c *call) (any, error) {
	r, err := adminv1.NewVHostServiceClient(c.admin).GetVHost(c.ctx(), &adminv1.GetVHostRequest{Name: c.params["vhost"],
		WithHistory: true})
	if err != nil {
		return nil, err
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	return c.showVHost(r.GetVhost(), r.GetHistories(), only), nil
}

// putVHost resets the properties that the body omits, except the protection from deletion.
func putVHost(c *call) (any, error) {
	f := c.fields()
	v := &adminv1.VHost{Name: c.params["vhost"]}
	v.Description = f.text("description")
	if f.values["tags"] != nil {
		v.Tags = f.tags("tags")
	}
	v.DefaultQueueType = cmp.Or(f.text("defaultqueuetype"), f.text("default_queue_type"))
	if v.DefaultQueueType == undefined {
		v.DefaultQueueType = ""
	}
	v.Tracing = f.flag("tracing")
	v.Protected = f.flag("protected_from_deletion")
	if old := c.state().VHost(v.Name); old != nil && f.values["protected_from_deletion"] == nil {
		v.Protected = old.Protected
	}
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewVHostServiceClient(c.admin).PutVHost(c.ctx(), &adminv1.PutVHostRequest{Vhost: v})
	return created(r.GetCreated()), err
}

func deleteVHost(c *call) (any, error) {
	_, err := adminv1.NewVHostServiceClient(c.admin).DeleteVHost(c.ctx(), &adminv1.DeleteVHostRequest{Name: c.params["vhost"]})
	if status.Code(err) == codes.FailedPrecondition {
		return nil, &problem{nethttp.StatusPreconditionFailed, "precondition_failed",
			"Refusing to delete virtual host '" + c.params["vhost"] + "' because it is protected from deletion"}
	}
	return nil, err
}

// protectVHost protects a virtual host from deletion on POST, and lifts that on DELETE.
func protectVHost(c *call) (any, error) {
	vhosts := adminv1.NewVHostServiceClient(c.admin)
	r, err := vhosts.GetVHost(c.ctx(), &adminv1.GetVHostRequest{Name: c.params["vhost"], LocalOnly: true})
	if err != nil {
		return nil, err
	}
	v := r.GetVhost()
	v.Protected, v.MergePolicies = c.r.Method == nethttp.MethodPost, nil
	_, err = vhosts.PutVHost(c.ctx(), &adminv1.PutVHostRequest{Vhost: v, Mode: adminv1.PutMode_PUT_MODE_UPDATE})
	return nil, err
}

// startVHost only validates its request: unlike in RabbitMQ, a vhost cannot crash.
func startVHost(c *call) (any, error) {
	name := c.params["node"]
	if !slices.ContainsFunc(c.api.Broker.Cluster().Nodes(), isNode(name)) {
		return nil, bad("Request to node %s failed with nodedown", name)
	}
	if c.state().VHost(c.params["vhost"]) == nil {
		return nil, bad("Request to node %s failed: there is no vhost '%s'", name, c.params["vhost"])
	}
	return nil, nil
}
