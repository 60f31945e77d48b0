package rabbit

import (
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// namesPolicy reports whether the arguments COMPONENT NAME stand for an operator policy.
func namesPolicy(c *ctl.Call) bool {
	return c.Args[0] == client.OperatorPolicyComponent && answersLikeRabbitMQ(c)
}

func setParameter(c *ctl.Call) error {
	p := &adminv1.Parameter{Vhost: c.VHost, Component: c.Args[0], Name: c.Args[1], Value: c.Args[2]}
	if !namesPolicy(c) {
		_, err := c.PutParameter(p)
		return err
	}
	policy, err := client.PolicyOfParameter(p)
	if err != nil {
		return client.Problemf(client.ExitData, "%w", err)
	}
	_, err = c.PutPolicy(policy)
	return err
}

func clearParameter(c *ctl.Call) error {
	if namesPolicy(c) {
		return c.DeletePolicy(c.Args[1], true)
	}
	return c.DeleteParameter(&adminv1.Parameter{Vhost: c.VHost, Component: c.Args[0], Name: c.Args[1]})
}

func listParameters(c *ctl.Call) error {
	rows := c.ParameterPages(&adminv1.ListParametersRequest{Vhost: c.VHost})
	if answersLikeRabbitMQ(c) {
		policies := c.PolicyPages(&adminv1.ListPoliciesRequest{Vhost: c.VHost, Operator: new(true)})
		rows = ctl.Chained(rows, ctl.FlatMap(policies, func(p *adminv1.Policy) []*adminv1.Parameter {
			return []*adminv1.Parameter{client.ParameterOfPolicy(p)}
		}))
	}
	return rabbitList(c, ctl.ParameterColumns, []string{"component", "name", "value"}, rows,
		"Listing runtime parameters for vhost \"%s\" ...", c.VHost)
}
