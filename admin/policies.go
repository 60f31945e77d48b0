package admin

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/units"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// policyService implements adminv1.PolicyServiceServer.
type policyService struct {
	adminv1.UnsafePolicyServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
}

// tableIn decodes stored arguments, which were validated when they were declared.
func tableIn(stored []byte) wire.Table {
	t, _ := wire.ParseTable(stored)
	return t
}

func (svc *policyService) ListPolicies(ctx context.Context, r *adminv1.ListPoliciesRequest) (*adminv1.ListPoliciesResponse, error) {
	s := svc.broker.State()
	sees := callerOf(ctx).visible(monitoring)
	match := func(f *filter, m *meta.Policy) bool {
		return f.match(m.Name) && (r.Operator == nil || *r.Operator == m.Operator) && sees(m.VHost)
	}
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.PoliciesIn, s.Policies), match, policyKey, policyOf)
	return &adminv1.ListPoliciesResponse{Policies: list, NextPageToken: next, TotalSize: total, Revision: revisionOf(s)}, err
}

func policyOf(p *meta.Policy) *adminv1.Policy {
	return &adminv1.Policy{Vhost: text(p.VHost), Name: text(p.Name), Operator: p.Operator, Pattern: text(p.Pattern), ApplyTo: p.ApplyTo,
		Priority: p.Priority, Definition: text(string(p.Definition)), Owner: text(p.ManagedBy)}
}

func (svc *policyService) GetPolicy(_ context.Context, r *adminv1.GetPolicyRequest) (*adminv1.GetPolicyResponse, error) {
	p := svc.broker.State().Policy(r.GetVhost(), r.GetName(), r.GetOperator())
	if p == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoPolicy, VHost: r.GetVhost(), Name: r.GetName()})
	}
	return &adminv1.GetPolicyResponse{Policy: policyOf(p)}, nil
}

// operatorPolicy requires an administrator for operator policies.
func operatorPolicy(ctx context.Context, operator bool) error {
	if c := callerOf(ctx); operator && !c.has(administrator) {
		return status.Errorf(codes.PermissionDenied, "user '%s' needs the tag %s for operator policies", c.user.Name, administrator)
	}
	return nil
}

// readPolicy converts a policy that the caller wants to change.
func readPolicy(ctx context.Context, p *adminv1.Policy) (*meta.Policy, error) {
	if p == nil {
		return nil, violation("policy", "want a policy")
	}
	if err := operatorPolicy(ctx, p.GetOperator()); err != nil {
		return nil, err
	}
	applyTo := p.GetApplyTo()
	if applyTo == "" {
		applyTo = "all"
		if p.GetOperator() {
			applyTo = "queues"
		}
	}
	return &meta.Policy{VHost: p.GetVhost(), Name: p.GetName(), Operator: p.GetOperator(),
		Pattern: p.GetPattern(), ApplyTo: applyTo, Priority: p.GetPriority(), Definition: units.Policy([]byte(p.GetDefinition()))}, nil
}

func (svc *policyService) PutPolicy(ctx context.Context, r *adminv1.PutPolicyRequest) (*adminv1.PutPolicyResponse, error) {
	p, err := readPolicy(ctx, r.GetPolicy())
	if err != nil {
		return nil, err
	}
	if err := putMode(r.GetMode(), svc.broker.State().Policy(p.VHost, p.Name, p.Operator) != nil, "policy", p.Name); err != nil {
		return nil, err
	}
	created, err := svc.broker.Admin().PutPolicy(actor(ctx), *p)
	if err != nil {
		return nil, toStatus(err)
	}
	warnings := append(warningsOf(cluster.IdlePolicy(p)), svc.broker.Policies(p.VHost).StrictWarnings(p)...)
	return &adminv1.PutPolicyResponse{Created: created, Warnings: warnings}, nil
}

func (svc *policyService) DeletePolicy(ctx context.Context, r *adminv1.DeletePolicyRequest) (*adminv1.DeletePolicyResponse, error) {
	if err := operatorPolicy(ctx, r.GetOperator()); err != nil {
		return nil, err
	}
	return &adminv1.DeletePolicyResponse{}, toStatus(svc.broker.Admin().DeletePolicy(actor(ctx), r.GetVhost(), r.GetName(), r.GetOperator()))
}

func (svc *policyService) GetEffectiveSettings(_ context.Context, r *adminv1.GetEffectiveSettingsRequest) (*adminv1.GetEffectiveSettingsResponse, error) {
	s := svc.broker.State()
	var q *meta.Queue
	var x *meta.Exchange
	switch k := r.GetTarget().(type) {
	case *adminv1.GetEffectiveSettingsRequest_Queue:
		if q = s.Queue(r.GetVhost(), k.Queue); q == nil {
			return nil, toStatus(&meta.NameError{Err: meta.ErrNoQueue, VHost: r.GetVhost(), Name: k.Queue})
		}
	case *adminv1.GetEffectiveSettingsRequest_Exchange:
		if x = s.Exchange(r.GetVhost(), k.Exchange); x == nil {
			return nil, toStatus(&meta.NameError{Err: meta.ErrNoExchange, VHost: r.GetVhost(), Name: k.Exchange})
		}
	default:
		return nil, violation("target", "want the name of a queue or an exchange")
	}
	settings, effective := svc.broker.EffectiveSettings(q, x)
	return &adminv1.GetEffectiveSettingsResponse{Settings: settingsOf(settings), Policy: text(effective.Policy),
		OperatorPolicy: text(effective.OperatorPolicy), Defaults: settingsOf(svc.defaults(q, effective))}, nil
}

// defaults lists the values that a queue has for keys that nothing sets. q is nil for an exchange.
func (svc *policyService) defaults(q *meta.Queue, e policy.Effective) (list []cluster.Setting) {
	if q == nil || q.IsStream() {
		return nil
	}
	set, given := policy.QueueSettings(tableIn(q.Arguments), e)
	add := func(key string, value any, applies bool) {
		if applies && given[key].Source == policy.Default {
			list = append(list, cluster.Setting{Key: key, Value: value})
		}
	}
	quorum := q.Type == meta.TypeQuorum
	add("consumer-timeout", svc.amqp.ConsumerTimeout().Milliseconds(), set.AckLease == 0 && (quorum || !svc.broker.Rabbit43()))
	add("dead-letter-strategy", "at-most-once", quorum && set.DeadLetters)
	add("delayed-retry-max", set.Retry.Max, set.Retry.Min > 0)
	add("delivery-limit", set.DeliveryLimit, set.DeliveryLimit >= 0)
	add("dispatch", "round-robin", true)
	add("group-max-in-flight", 1, set.Groups != nil)
	add("overflow", "drop-head", true)
	return list
}

var origins = map[policy.Source]adminv1.SettingOrigin{
	policy.Default:        adminv1.SettingOrigin_SETTING_ORIGIN_DEFAULT,
	policy.Argument:       adminv1.SettingOrigin_SETTING_ORIGIN_ARGUMENT,
	policy.Policy:         adminv1.SettingOrigin_SETTING_ORIGIN_POLICY,
	policy.OperatorPolicy: adminv1.SettingOrigin_SETTING_ORIGIN_OPERATOR_POLICY,
}

func definitionOf(e *policy.Effective) map[string]*adminv1.Value {
	if len(e.Values) == 0 {
		return nil
	}
	out := make(map[string]*adminv1.Value, len(e.Values))
	for _, v := range e.Values {
		if v.IsText {
			out[v.Key] = valueOf(wire.String(v.Text))
		} else {
			out[v.Key] = valueOf(wire.Int64(v.Number))
		}
	}
	return out
}

func settingsOf(list []cluster.Setting) (out []*adminv1.EffectiveSetting) {
	for _, s := range list {
		e := &adminv1.EffectiveSetting{Key: text(s.Key), Origin: origins[s.Origin.Source], Policy: text(s.Origin.Policy), Ignored: text(s.Ignored)}
		if s.Value != nil {
			value, err := json.Marshal(s.Value)
			if err != nil {
				value = fmt.Appendf(nil, "%q", fmt.Sprint(s.Value)) // NaN or infinity
			}
			e.Value = text(string(value))
		}
		out = append(out, e)
	}
	return out
}

// policyKey orders policies as the state does: in each virtual host, operator policies come first.
func policyKey(p *meta.Policy) string {
	if p.Operator {
		return keyOf(p.VHost, "o", p.Name)
	}
	return keyOf(p.VHost, "p", p.Name)
}
