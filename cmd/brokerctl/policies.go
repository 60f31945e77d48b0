package main

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var policiesCommand = noun("policies", "policy", "Policies and operator policies",
	policiesList, policiesShow, policiesSet, policiesDelete, policiesEffective)

var policyColumns = output.Columns[*adminv1.Policy]{
	{Name: "name", Get: func(p *adminv1.Policy) any { return p.GetName() }},
	{Name: "vhost", Get: func(p *adminv1.Policy) any { return p.GetVhost() }},
	{Name: "operator", Get: func(p *adminv1.Policy) any { return p.GetOperator() }},
	{Name: "pattern", Get: func(p *adminv1.Policy) any { return p.GetPattern() }},
	{Name: "apply_to", Get: func(p *adminv1.Policy) any { return cmp.Or(p.GetApplyTo(), "all") }},
	{Name: "priority", Get: func(p *adminv1.Policy) any { return p.GetPriority() }},
	{Name: "definition", Get: func(p *adminv1.Policy) any { return json.RawMessage(p.GetDefinition()) }},
}

func (c *call) policies() adminv1.PolicyServiceClient { return adminv1.NewPolicyServiceClient(c.conn) }

func (c *call) policyPages(request *adminv1.ListPoliciesRequest) fetcher[*adminv1.Policy] {
	return pages(c, c.policies().ListPolicies, request, (*adminv1.ListPoliciesResponse).GetPolicies)
}

func operatorFlag(fs *pflag.FlagSet) {
	fs.Bool("operator", false, "an operator policy, which limits what others may set")
}

var policiesList = verb{
	use: "list", aliases: []string{"ls"}, short: "List policies",
	columns: policyColumns.Names(),
	example: "brokerctl policies list\nbrokerctl policies list --operator --all-vhosts --output json",
	flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.Bool("operator", false, "only operator policies (=false for only others)")
	},
	run: inVHosts(func(c *call, vhost string) error {
		r := &adminv1.ListPoliciesRequest{Vhost: vhost, NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}
		r.Operator = optional(c, "operator", c.bool)
		return list(c, policyColumns, c.policyPages(r))
	}),
}

var policiesShow = verb{
	use: "show NAME", short: "Show a policy",
	example: "brokerctl policies show limits",
	subject: "policy", args: atMost(1, "one name"), complete: completePolicies,
	flags: operatorFlag,
	run: func(c *call) error {
		r, err := c.policies().GetPolicy(c.ctx, &adminv1.GetPolicyRequest{Vhost: c.vhost, Name: c.name, Operator: c.bool("operator")})
		if err != nil {
			return err
		}
		return c.show(policyColumns.Object(r.GetPolicy()))
	},
}

var policiesSet = verb{
	use: "set NAME [PATTERN DEFINITION]", aliases: []string{"declare", "create"}, short: "Create or replace a policy",
	long: "set gives settings to the queues and exchanges whose names match a regular expression. The definition is a JSON object, or comes\n" +
		"from --set key=value flags. Of several policies that match, the one with the greatest priority counts.",
	example: "brokerctl policies set limits '^orders' '{\"max-length\": 100000}' --apply-to queues --priority 1\n" +
		"brokerctl policies set dead --pattern '^orders$' --set dead-letter-exchange=events --apply-to queues\n" +
		"brokerctl policies set cap '.*' '{\"max-length\": 1000000}' --operator --apply-to queues",
	args: atMost(3, "a name, a pattern and a definition"), complete: completePolicies,
	flags: func(fs *pflag.FlagSet) {
		nameFlag(fs, "policy")
		operatorFlag(fs)
		fs.String("pattern", "", "regular expression on names")
		fs.String("definition", "", "the settings, a JSON object")
		fs.StringArray("set", nil, "a setting, k=v or k:=JSON, repeatable")
		fs.String("apply-to", "all", "all, queues, classic_queues, quorum_queues, streams or exchanges")
		fs.Int32("priority", 0, "the greatest of those that match counts")
	},
	run: func(c *call) error {
		p, err := c.policy()
		if err != nil {
			return err
		}
		created, err := c.putPolicy(p)
		if err != nil {
			return err
		}
		verb := "replaced"
		if created {
			verb = "created"
		}
		return c.done(append(policyColumns.Object(p), output.Member{Name: "created", Value: created}), "%s %s %q in virtual host %q",
			verb, policyNoun(p.Operator), p.Name, p.Vhost)
	},
}

// policy reads the flags and arguments of policies set.
func (c *call) policy() (*adminv1.Policy, error) {
	priority, _ := c.cmd.Flags().GetInt32("priority")
	p := &adminv1.Policy{Vhost: c.vhost, Name: c.text("name"), Operator: c.bool("operator"), Pattern: c.text("pattern"),
		Definition: c.text("definition"), ApplyTo: c.text("apply-to"), Priority: priority}
	args := c.args
	for _, field := range []struct {
		flag  string
		value *string
	}{{"name", &p.Name}, {"pattern", &p.Pattern}, {"definition", &p.Definition}} {
		if !c.changed(field.flag) && len(args) > 0 {
			*field.value, args = args[0], args[1:]
		}
	}
	switch {
	case len(args) > 0:
		return nil, usagef("%q is left over: the rest is given as flags already", args[0])
	case p.Name == "":
		return nil, usagef("name the policy: %s NAME [PATTERN DEFINITION]", c.cmd.CommandPath())
	case p.Pattern == "":
		return nil, usagef("give the regular expression of the policy: --pattern; '.*' matches every name")
	}
	if len(c.list("set")) > 0 {
		if p.Definition != "" {
			return nil, usagef("the definition is given as JSON and with --set; use one of these")
		}
		m, err := c.table("set")
		if err != nil {
			return nil, err
		}
		definition, err := json.Marshal(client.PlainTable(m))
		if err != nil {
			return nil, err
		}
		p.Definition = string(definition)
	}
	if strings.TrimSpace(p.Definition) == "" {
		return nil, usagef("say what the policy sets: --set key=value, or a JSON object")
	}
	return p, nil
}

func policyNoun(operator bool) string {
	if operator {
		return "operator policy"
	}
	return "policy"
}

func (c *call) putPolicy(p *adminv1.Policy) (created bool, _ error) {
	r, err := c.policies().PutPolicy(c.ctx, &adminv1.PutPolicyRequest{Policy: p})
	c.warnAll(r.GetWarnings())
	return r.GetCreated(), err
}

var policiesDelete = verb{
	use: "delete NAME", aliases: []string{"rm", "clear"}, short: "Delete a policy",
	example: "brokerctl policies delete limits --yes",
	subject: "policy", args: atMost(1, "one name"), complete: completePolicies,
	flags: operatorFlag,
	run: func(c *call) error {
		operator := c.bool("operator")
		if err := c.confirm("Delete %s %q in virtual host %q", policyNoun(operator), c.name, c.vhost); err != nil {
			return err
		}
		if err := c.deletePolicy(c.name, operator); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.vhost}, {Name: "operator", Value: operator}},
			"deleted %s %q in virtual host %q", policyNoun(operator), c.name, c.vhost)
	},
}

func (c *call) deletePolicy(name string, operator bool) error {
	_, err := c.policies().DeletePolicy(c.ctx, &adminv1.DeletePolicyRequest{Vhost: c.vhost, Name: name, Operator: operator})
	return err
}

var policiesEffective = verb{
	use: "effective NAME", short: "Show what arguments and policies make of a queue or exchange",
	example: "brokerctl policies effective orders\nbrokerctl policies effective events --exchange",
	subject: "queue or exchange", args: atMost(1, "one name"), complete: completeQueues,
	flags: func(fs *pflag.FlagSet) {
		fs.Bool("exchange", false, "the name is that of an exchange")
	},
	run: func(c *call) error {
		r := &adminv1.GetEffectiveSettingsRequest{Vhost: c.vhost, Target: &adminv1.GetEffectiveSettingsRequest_Queue{Queue: c.name}}
		if c.bool("exchange") {
			r.Target = &adminv1.GetEffectiveSettingsRequest_Exchange{Exchange: c.name}
		}
		s, err := c.policies().GetEffectiveSettings(c.ctx, r)
		if err != nil {
			return err
		}
		return c.show(output.Object{{Name: "name", Value: c.name}, {Name: "policy", Value: s.GetPolicy()},
			{Name: "operator_policy", Value: s.GetOperatorPolicy()}, {Name: "settings", Value: effectiveColumns.Objects(s.GetSettings())}})
	},
}

// effectiveColumns describes the settings in force on a queue or exchange, with their origin.
var effectiveColumns = output.Columns[*adminv1.EffectiveSetting]{
	{Name: "key", Get: func(s *adminv1.EffectiveSetting) any { return s.GetKey() }},
	{Name: "value", Get: func(s *adminv1.EffectiveSetting) any { return json.RawMessage(s.GetValue()) }},
	{Name: "origin", Get: func(s *adminv1.EffectiveSetting) any { return enum(s.GetOrigin().String(), "SETTING_ORIGIN_") }},
	{Name: "policy", Get: func(s *adminv1.EffectiveSetting) any { return s.GetPolicy() }},
	{Name: "ignored", Get: func(s *adminv1.EffectiveSetting) any { return s.GetIgnored() }},
}
