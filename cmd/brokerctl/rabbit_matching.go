package main

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/pcre"
)

func (a *app) listMatchingPolicies() *cobra.Command {
	return a.change("list_policies_that_match", "the policies that match a queue or exchange, highest priority first",
		"brokerctl list_policies_that_match orders", "Listing policies that match %s ...", []string{"NAME"},
		func(c *call, args []string) error {
			found, err := c.matchingPolicies(args[0])
			if err != nil {
				return err
			}
			if c.format != output.JSON {
				c.args = nil
				return rabbitList(c, rabbitPolicyColumns, []string{"vhost", "name", "pattern", "apply-to", "definition", "priority"}, onePage(found), "")
			}
			policies := []output.Object{}
			for _, p := range found {
				policies = append(policies, rabbitPolicyColumns.Object(p))
			}
			return c.show(output.Object{{Name: "result", Value: "ok"}, {Name: "policies", Value: policies}})
		}, func(fs *pflag.FlagSet) { fs.String("object-type", "queue", "queue or exchange") })
}

func (c *call) matchingPolicies(name string) (found []*adminv1.Policy, _ error) {
	targets := []string{"all", "exchanges"}
	if kind := c.text("object-type"); kind == "queue" {
		r, err := c.queues().GetQueue(c.ctx, &adminv1.GetQueueRequest{Vhost: c.vhost, Name: name})
		if err != nil {
			return nil, err
		}
		targets = []string{"all", "queues", r.GetQueue().GetType() + "_queues"}
	} else if kind != "exchange" {
		return nil, usagef("--object-type %q is none of queue and exchange", kind)
	}
	_, err := c.policyPages(&adminv1.ListPoliciesRequest{Vhost: c.vhost, Operator: new(bool)}).each(func(p *adminv1.Policy) error {
		pattern, err := pcre.Compile(p.GetPattern()) // the node ignores one that does not compile
		if err == nil && slices.Contains(targets, p.GetApplyTo()) && pattern.MatchString(name) {
			found = append(found, p)
		}
		return nil
	})
	slices.SortStableFunc(found, func(p, q *adminv1.Policy) int { return cmp.Compare(q.GetPriority(), p.GetPriority()) })
	return found, err
}
