package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// operator reports whether the route is for operator policies, which share these handlers.
func (c *call) operator() bool {
	return strings.Contains(c.route.path, "operator-policies") || c.namesPolicy()
}

func listPolicies(c *call) (any, error) {
	match := func(p *meta.Policy) bool { return p.Operator == c.operator() }
	return answerList(c, list[*meta.Policy]{
		all:  collected(where(inVHosts(c, c.state().PoliciesIn), match)),
		name: func(p *meta.Policy) string { return p.Name },
		show: showPolicy,
	})
}

func showPolicy(p *meta.Policy, only *columns) *object {
	o := newObject(only, 6)
	o.add("vhost", p.VHost)
	o.add("name", p.Name)
	o.add("pattern", p.Pattern)
	o.add("apply-to", p.ApplyTo)
	o.add("definition", rawJSON(p.Definition))
	o.add("priority", p.Priority)
	o.addOwner(p.ManagedBy)
	return o
}

func getPolicy(c *call) (any, error) {
	p := c.state().Policy(c.params["vhost"], c.params["name"], c.operator())
	if p == nil {
		return nil, errNotFound
	}
	return showPolicy(p, nil), nil
}

func putPolicy(c *call) (any, error) {
	p, err := c.readPolicy()
	if err != nil {
		return nil, err
	}
	return storePolicy(c, p)
}

func storePolicy(c *call, p *adminv1.Policy) (any, error) {
	r, err := adminv1.NewPolicyServiceClient(c.admin).PutPolicy(c.ctx(), &adminv1.PutPolicyRequest{Policy: p})
	if s := status.Convert(err); s.Code() == codes.InvalidArgument && c.likeRabbitMQ() {
		return nil, bad("Validation failed\n\n%s%s\n", unrecognised(p.GetDefinition()), s.Message())
	}
	c.warn(r.GetWarnings())
	return created(r.GetCreated()), err
}

// unrecognised returns a line with RabbitMQ's words for the unknown keys of a definition, or "".
func unrecognised(definition string) string {
	var given map[string]json.RawMessage
	_ = json.Unmarshal([]byte(definition), &given) // anything but an object has no keys
	for _, key := range policy.Keys() {
		delete(given, key)
	}
	if len(given) == 0 {
		return ""
	}
	return fmt.Sprintf("%q are not recognised policy settings\n", slices.Sorted(maps.Keys(given)))
}

// readPolicy reads a policy from the body of the request. The path has its name.
func (c *call) readPolicy() (*adminv1.Policy, error) {
	f := c.fields("pattern", "definition")
	p := &adminv1.Policy{Vhost: c.params["vhost"], Name: c.params["name"], Operator: c.operator(), Definition: string(f.raw("definition"))}
	p.Pattern = f.text("pattern")
	p.ApplyTo = cmp.Or(f.text("apply-to"), "all")
	if v, given := f.values["priority"]; given {
		n, ok := v.(json.Number)
		priority, err := n.Int64()
		if !ok || err != nil || int64(int32(priority)) != priority {
			f.refuse("Validation failed\n\npriority should be a number, actually was %s\n", f.raw("priority"))
		}
		p.Priority = int32(priority)
	}
	return p, f.err
}

func deletePolicy(c *call) (any, error) {
	_, err := adminv1.NewPolicyServiceClient(c.admin).DeletePolicy(c.ctx(), &adminv1.DeletePolicyRequest{
		Vhost: c.params["vhost"], Name: c.params["name"], Operator: c.operator()})
	return nil, err
}
