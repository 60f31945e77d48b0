package ctl

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var PoliciesCommand = noun("policies", "policy", "Policies and operator policies",
	policiesList, policiesShow, policiesSet, policiesDelete, policiesEffective)

var PolicyColumns = output.Columns[*adminv1.Policy]{
	{Name: "name", Get: func(p *adminv1.Policy) any { return p.GetName() }},
	{Name: "vhost", Get: func(p *adminv1.Policy) any { return p.GetVhost() }},
	{Name: "operator", Get: func(p *adminv1.Policy) any { return p.GetOperator() }},
	{Name: "pattern", Get: func(p *adminv1.Policy) any { return p.GetPattern() }},
	{Name: "apply_to", Get: func(p *adminv1.Policy) any { return cmp.Or(p.GetApplyTo(), "all") }},
	{Name: "priority", Get: func(p *adminv1.Policy) any { return p.GetPriority() }},
	{Name: "definition", Get: func(p *adminv1.Policy) any { return json.RawMessage(p.GetDefinition()) }},
}

func (c *Call) policies() adminv1.PolicyServiceClient { return adminv1.NewPolicyServiceClient(c.conn) }

func (c *Call) PolicyPages(request *adminv1.ListPoliciesRequest) Fetcher[*adminv1.Policy] {
	return pages(c, c.policies().ListPolicies, request, (*adminv1.ListPoliciesResponse).GetPolicies)
}

func operatorFlag(fs *pflag.FlagSet) {
	fs.Bool("operator", false, "an operator policy, which limits what others may set")
}

var policiesList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List policies",
	Columns: withOwner(PolicyColumns).Names(),
	Example: "brokerctl policies list\nbrokerctl policies list --operator --all-vhosts --output json",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.Bool("operator", false, "only operator policies (=false for only others)")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		r := &adminv1.ListPoliciesRequest{Vhost: vhost, NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}
		r.Operator = optional(c, "operator", c.Bool)
		return List(c, withOwner(PolicyColumns), c.PolicyPages(r))
	}),
}

var policiesShow = Verb{
	Use: "show NAME", Short: "Show a policy",
	Example: "brokerctl policies show limits",
	Subject: "policy", Args: AtMost(1, "one name"), Complete: completePolicies,
	Flags: operatorFlag,
	Run: func(c *Call) error {
		r, err := c.policies().GetPolicy(c.Ctx, &adminv1.GetPolicyRequest{Vhost: c.VHost, Name: c.name, Operator: c.Bool("operator")})
		if err != nil {
			return err
		}
		return c.Show(andOwner(PolicyColumns.Object(r.GetPolicy()), r.GetPolicy()))
	},
}

var policiesSet = Verb{
	Use: "set NAME [PATTERN DEFINITION]", Aliases: []string{"declare", "create"}, Short: "Create or replace a policy",
	Long: "set applies settings to the queues and exchanges whose names match a regular expression. Give the definition\n" +
		"as a JSON object or with --set key=value. If several policies match, the one with the highest priority\n" +
		"applies.",
	Example: "brokerctl policies set limits '^orders' '{\"max-length\": 100000}' --apply-to queues --priority 1\n" +
		"brokerctl policies set dead --pattern '^orders$' --set dead-letter-exchange=events --apply-to queues\n" +
		"brokerctl policies set cap '.*' '{\"max-length\": 1000000}' --operator --apply-to queues",
	Args: AtMost(3, "a name, a pattern and a definition"), Complete: completePolicies,
	Flags: func(fs *pflag.FlagSet) {
		nameFlag(fs, "policy")
		operatorFlag(fs)
		fs.String("pattern", "", "regular expression on names")
		fs.String("definition", "", "the settings, a JSON object")
		fs.StringArray("set", nil, "a setting, k=v or k:=JSON, repeatable")
		fs.String("apply-to", "all", "all, queues, classic_queues, quorum_queues, streams or exchanges")
		fs.Int32("priority", 0, "the matching policy with the highest priority applies")
		dryRunFlag(fs)
	},
	Run: func(c *Call) error {
		p, err := c.policy()
		if err != nil {
			return err
		}
		foreseen, err := c.previews().PreviewPolicy(c.Ctx, &adminv1.PreviewPolicyRequest{Policy: p})
		if c.Bool("dry-run") {
			return c.showDryRun(foreseen.GetEffects(), c.withMeantKeys(err, p))
		}
		created, err := c.PutPolicy(p)
		if err != nil {
			return err
		}
		c.tellEffects(foreseen.GetEffects(), false)
		verb := "replaced"
		if created {
			verb = "created"
		}
		return c.done(append(PolicyColumns.Object(p), output.Member{Name: "created", Value: created}), "%s %s %q in virtual host %q",
			verb, policyNoun(p.Operator), p.Name, p.Vhost)
	},
}

// policy reads the flags and arguments of policies set.
func (c *Call) policy() (*adminv1.Policy, error) {
	priority, _ := c.Cmd.Flags().GetInt32("priority")
	p := &adminv1.Policy{Vhost: c.VHost, Name: c.Text("name"), Operator: c.Bool("operator"), Pattern: c.Text("pattern"),
		Definition: c.Text("definition"), ApplyTo: c.Text("apply-to"), Priority: priority}
	args := c.Args
	for _, field := range []struct {
		flag  string
		value *string
	}{{"name", &p.Name}, {"pattern", &p.Pattern}, {"definition", &p.Definition}} {
		if !c.Changed(field.flag) && len(args) > 0 {
			*field.value, args = args[0], args[1:]
		}
	}
	switch {
	case len(args) > 0:
		return nil, Usagef("unexpected argument %q: its value is already given as a flag", args[0])
	case p.Name == "":
		return nil, Usagef("name the policy: %s NAME [PATTERN DEFINITION]", c.Cmd.CommandPath())
	case p.Pattern == "":
		return nil, Usagef("give the regular expression of the policy: --pattern; '.*' matches every name")
	}
	if len(c.list("set")) > 0 {
		if p.Definition != "" {
			return nil, Usagef("the definition is given as JSON and with --set; use one of these")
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
		return nil, Usagef("say what the policy sets: --set key=value, or a JSON object")
	}
	return p, nil
}

func policyNoun(operator bool) string {
	if operator {
		return "operator policy"
	}
	return "policy"
}

func (c *Call) PutPolicy(p *adminv1.Policy) (created bool, _ error) {
	ended := c.endedByPolicy(p)
	r, err := c.policies().PutPolicy(c.Ctx, &adminv1.PutPolicyRequest{Policy: p})
	if err == nil {
		c.warnEnded(policyNoun(p.Operator), p.Name, ended)
	}
	c.WarnAll(r.GetWarnings())
	return r.GetCreated(), c.withMeantKeys(err, p)
}

var policiesDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm", "clear"}, Short: "Delete a policy",
	Example: "brokerctl policies delete limits --yes",
	Subject: "policy", Args: AtMost(1, "one name"), Complete: completePolicies,
	Flags: func(fs *pflag.FlagSet) {
		operatorFlag(fs)
		dryRunFlag(fs)
	},
	Run: func(c *Call) error {
		operator := c.Bool("operator")
		foreseen, err := c.previews().PreviewPolicy(c.Ctx, &adminv1.PreviewPolicyRequest{Delete: true,
			Policy: &adminv1.Policy{Vhost: c.VHost, Name: c.name, Operator: operator}})
		if c.Bool("dry-run") {
			return c.showDryRun(foreseen.GetEffects(), err)
		}
		c.tellEffects(foreseen.GetEffects(), false)
		if err := c.confirm("Delete %s %q in virtual host %q", policyNoun(operator), c.name, c.VHost); err != nil {
			return err
		}
		if err := c.DeletePolicy(c.name, operator); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "operator", Value: operator}},
			"deleted %s %q in virtual host %q", policyNoun(operator), c.name, c.VHost)
	},
}

func (c *Call) DeletePolicy(name string, operator bool) error {
	_, err := c.policies().DeletePolicy(c.Ctx, &adminv1.DeletePolicyRequest{Vhost: c.VHost, Name: name, Operator: operator})
	return err
}

var policiesEffective = Verb{
	Use: "effective NAME", Short: "Show the effective settings of a queue or exchange",
	Example: "brokerctl policies effective orders\nbrokerctl policies effective events --exchange",
	Subject: "queue or exchange", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("exchange", false, "the name is that of an exchange")
	},
	Run: func(c *Call) error {
		r := &adminv1.GetEffectiveSettingsRequest{Vhost: c.VHost, Target: &adminv1.GetEffectiveSettingsRequest_Queue{Queue: c.name}}
		if c.Bool("exchange") {
			r.Target = &adminv1.GetEffectiveSettingsRequest_Exchange{Exchange: c.name}
		}
		s, err := c.policies().GetEffectiveSettings(c.Ctx, r)
		if err != nil {
			return err
		}
		return c.Show(output.Object{{Name: "name", Value: c.name}, {Name: "policy", Value: s.GetPolicy()},
			{Name: "operator_policy", Value: s.GetOperatorPolicy()}, {Name: "settings", Value: effectiveColumns.Objects(s.GetSettings())},
			{Name: "defaults", Value: effectiveColumns[:2].Objects(s.GetDefaults())}})
	},
}

// effectiveColumns describes the settings in force on a queue or exchange, with their origin.
var effectiveColumns = output.Columns[*adminv1.EffectiveSetting]{
	{Name: "key", Get: func(s *adminv1.EffectiveSetting) any { return s.GetKey() }},
	{Name: "value", Get: func(s *adminv1.EffectiveSetting) any { return json.RawMessage(s.GetValue()) }},
	{Name: "origin", Get: func(s *adminv1.EffectiveSetting) any { return Enum(s.GetOrigin().String(), "SETTING_ORIGIN_") }},
	{Name: "policy", Get: func(s *adminv1.EffectiveSetting) any { return s.GetPolicy() }},
	{Name: "ignored", Get: func(s *adminv1.EffectiveSetting) any { return s.GetIgnored() }},
}
