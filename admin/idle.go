package admin

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func warningsOf(why string) []string {
	if why == "" {
		return nil
	}
	return []string{text(why)}
}

// idle finds parameters and policies that have an effect only in RabbitMQ.
func (d *diagnosis) idle() {
	s := d.api.Broker.State()
	found := func(kind, vhost, name, why string) {
		d.found("without_effect", warning, &adminv1.Finding{
			Vhost: text(vhost), Object: text(name), Finding: fmt.Sprintf("the %s '%s' does not do what it does in RabbitMQ", kind, text(name)),
			Evidence: text(why), Remedy: "delete it if nobody relies on it, or have another program do its work",
		})
	}
	for p := range s.Parameters() {
		if why := cluster.IdleParameter(p); why != "" {
			found("parameter", p.VHost, p.Name, why)
		}
	}
	for p := range s.Policies() {
		if why := cluster.IdlePolicy(p); why != "" {
			found("policy", p.VHost, p.Name, why)
		}
	}
}

// mergedPolicies finds vhosts where other policies apply than in RabbitMQ.
func (d *diagnosis) mergedPolicies() {
	for v := range d.api.Broker.State().VHosts() {
		if !v.MergesPolicies() || !d.api.Broker.Policies(v.Name).MergingMatters() {
			continue
		}
		remedy := "see that each policy has all that its queues need (brokerctl policies effective), then: brokerctl vhosts set " + text(v.Name) +
			" --merge-policies=false"
		if v.Policies == meta.PoliciesUnsettled {
			remedy = "upgrade all nodes; then it can be switched off"
		}
		d.found("merged_policies", info, &adminv1.Finding{
			Vhost: text(v.Name), Object: text(v.Name),
			Finding:  fmt.Sprintf("virtual host '%s' merges all policies that match, where RabbitMQ takes the one with the highest priority", text(v.Name)),
			Evidence: "some policies can match the same names and set different keys", Remedy: remedy,
		})
	}
}
