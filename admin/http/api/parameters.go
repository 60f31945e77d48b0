package api

import (
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/frontend/shovel"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func listParameters(c *call) (any, error) {
	component, one := c.params["component"]
	match := func(p *meta.Parameter) bool { return (!one || p.Component == component) && c.seesParameter(p) }
	return answerItems(c, where(inVHosts(c, c.parametersIn), match), c.showParameter)
}

func (c *call) seesParameter(p *meta.Parameter) bool {
	return c.has("administrator") || !shovel.IsStatic(p)
}

func (c *call) showParameter(p *meta.Parameter, only *columns) *object {
	o := newObject(only, 4)
	o.add("value", rawJSON(shovel.Shown(c.state(), p).Value))
	o.add("vhost", p.VHost)
	o.add("component", p.Component)
	o.add("name", p.Name)
	o.addOwner(p.ManagedBy)
	return o
}

func getParameter(c *call) (any, error) {
	p := c.state().Parameter(c.params["vhost"], c.params["component"], c.params["name"])
	if c.namesPolicy() {
		p = policyParameter(c.state().Policy(c.params["vhost"], c.params["name"], true))
	}
	if p == nil || !c.seesParameter(p) {
		return nil, errNotFound
	}
	return c.showParameter(p, nil), nil
}

// components are those of RabbitMQ and its plugins, and ours. Other names are refused.
var components = []string{"vhost-limits", "shovel", "federation", "federation-upstream", "federation-upstream-set", losses.IntentComponent}

func putParameter(c *call) (any, error) {
	if c.namesPolicy() {
		return putPolicyParameter(c)
	}
	if name := c.params["component"]; !slices.Contains(components, name) {
		return nil, bad("Validation failed\n\ncomponent %s not found\n", name)
	}
	return changeParameter(c, &adminv1.Parameter{Vhost: c.params["vhost"], Component: c.params["component"], Name: c.params["name"]})
}

func changeParameter(c *call, p *adminv1.Parameter) (any, error) {
	f := c.fields("value")
	if f.err != nil {
		return nil, f.err
	}
	p.Value = string(f.raw("value"))
	r, err := adminv1.NewParameterServiceClient(c.admin).PutParameter(c.ctx(), &adminv1.PutParameterRequest{Parameter: p})
	if s := status.Convert(err); s.Code() == codes.InvalidArgument {
		return nil, bad("Validation failed\n\n%s\n", s.Message())
	}
	return created(r.GetCreated()), err
}

func deleteParameter(c *call) (any, error) {
	if c.namesPolicy() {
		return deletePolicy(c)
	}
	_, err := adminv1.NewParameterServiceClient(c.admin).DeleteParameter(c.ctx(), &adminv1.DeleteParameterRequest{
		Vhost: c.params["vhost"], Component: c.params["component"], Name: c.params["name"]})
	return nil, err
}

// listGlobalParameters omits user limits, which are stored globally but have their own route.
func listGlobalParameters(c *call) (any, error) {
	global := where(c.state().ParametersIn(""), func(p *meta.Parameter) bool { return p.Component == "" && c.seesGlobal(p) })
	return answerItems(c, prepend(c.clusterID(), global), showGlobalParameter)
}

func (c *call) seesGlobal(p *meta.Parameter) bool { return c.isMonitor() || !cluster.HoldsRestore(p) }

// clusterID imitates the parameter that holds RabbitMQ's cluster ID.
func (c *call) clusterID() *meta.Parameter {
	return &meta.Parameter{Name: "internal_cluster_id", Value: appendString(nil, "rabbitmq-cluster-id-"+c.api.Broker.Cluster().ID())}
}

func showGlobalParameter(p *meta.Parameter, only *columns) *object {
	o := newObject(only, 2)
	o.add("name", p.Name)
	o.add("value", rawJSON(p.Value))
	o.addOwner(p.ManagedBy)
	return o
}

func getGlobalParameter(c *call) (any, error) {
	p := c.state().Parameter("", "", c.params["name"])
	if id := c.clusterID(); p == nil && c.params["name"] == id.Name {
		p = id
	}
	if p == nil || !c.seesGlobal(p) {
		return nil, errNotFound
	}
	return showGlobalParameter(p, nil), nil
}

func putGlobalParameter(c *call) (any, error) {
	return changeParameter(c, &adminv1.Parameter{Name: c.params["name"]})
}
