package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// OperatorPolicyComponent is the component under which RabbitMQ's tools also know operator policies
// as parameters.
const OperatorPolicyComponent = "operator_policy"

// policyValue is the value of such a parameter.
type policyValue struct {
	Pattern    *string         `json:"pattern"`
	Definition json.RawMessage `json:"definition"`
	Priority   int32           `json:"priority"`
	ApplyTo    string          `json:"apply-to"`
}

// ParameterOfPolicy returns a stored operator policy as a parameter.
func ParameterOfPolicy(p *adminv1.Policy) *adminv1.Parameter {
	v := policyValue{&p.Pattern, json.RawMessage(p.GetDefinition()), p.GetPriority(), p.GetApplyTo()}
	value, _ := json.Marshal(v) // a stored definition is valid JSON
	return &adminv1.Parameter{Vhost: p.GetVhost(), Component: OperatorPolicyComponent, Name: p.GetName(), Value: string(value)}
}

// PolicyOfParameter is the inverse of ParameterOfPolicy. It leaves the definition for the node to check.
func PolicyOfParameter(p *adminv1.Parameter) (*adminv1.Policy, error) {
	var v policyValue
	if err := json.Unmarshal([]byte(p.GetValue()), &v); err != nil {
		return nil, fmt.Errorf("the value is no operator policy: %w", err)
	}
	if v.Pattern == nil || v.Definition == nil {
		return nil, errors.New("an operator policy needs a pattern and a definition")
	}
	return &adminv1.Policy{Vhost: p.GetVhost(), Name: p.GetName(), Operator: true, Pattern: *v.Pattern,
		Definition: string(v.Definition), Priority: v.Priority, ApplyTo: cmp.Or(v.ApplyTo, "all")}, nil
}
