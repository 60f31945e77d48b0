package admin

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/shovel"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// parameterService implements adminv1.ParameterServiceServer.
type parameterService struct {
	adminv1.UnsafeParameterServiceServer
	broker *cluster.Broker
}

func (svc *parameterService) ListParameters(ctx context.Context, r *adminv1.ListParametersRequest) (*adminv1.ListParametersResponse, error) {
	s, c := svc.broker.State(), callerOf(ctx)
	sees := c.visible(administrator)
	match := func(f *filter, m *meta.Parameter) bool {
		switch {
		case m.VHost == "" && !c.has(monitoring), m.VHost != "" && (r.GetGlobal() || !sees(m.VHost)), staticShovels(ctx, m) != nil:
			return false
		case m.Hidden():
			return false
		}
		return f.match(m.Name) && (r.GetComponent() == "" || m.Component == r.GetComponent())
	}
	key := func(m *meta.Parameter) string { return keyOf(m.VHost, m.Component, m.Name) }
	show := func(m *meta.Parameter) *adminv1.Parameter { return parameterOf(s, m) }
	list, next, total, err := takeMatching(r, inVHost(r.GetVhost(), s.ParametersIn, s.Parameters), match, key, show)
	return &adminv1.ListParametersResponse{Parameters: list, NextPageToken: next, TotalSize: total}, err
}

func parameterOf(s *meta.State, p *meta.Parameter) *adminv1.Parameter {
	p = shovel.Shown(s, p)
	return &adminv1.Parameter{Vhost: text(p.VHost), Component: text(p.Component), Name: text(p.Name), Value: text(string(p.Value)),
		Owner: text(p.ManagedBy)}
}

// globalParameter requires the tag need for a parameter outside any vhost.
func globalParameter(ctx context.Context, vhost string, need tag) error {
	if c := callerOf(ctx); vhost == "" && !c.has(need) {
		return status.Errorf(codes.PermissionDenied, "user '%s' needs the tag %s for global parameters", c.user.Name, need)
	}
	return nil
}

// staticShovels requires an administrator if any of the parameters is a static shovel.
func staticShovels(ctx context.Context, parameters ...*meta.Parameter) error {
	if slices.ContainsFunc(parameters, shovel.IsStatic) {
		return callerOf(ctx).require(administrator, "a static shovel")
	}
	return nil
}

// mayChangeParameter keeps global parameters, and the limits that bind a tenant, from policymakers.
func mayChangeParameter(ctx context.Context, vhost, component string) error {
	if component == cluster.VHostLimitsComponent {
		return callerOf(ctx).require(administrator, "the limits of a vhost")
	}
	return globalParameter(ctx, vhost, administrator)
}

func (svc *parameterService) GetParameter(ctx context.Context, r *adminv1.GetParameterRequest) (*adminv1.GetParameterResponse, error) {
	if err := globalParameter(ctx, r.GetVhost(), monitoring); err != nil {
		return nil, err
	}
	p := svc.broker.State().Parameter(r.GetVhost(), r.GetComponent(), r.GetName())
	if p == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoParameter, VHost: r.GetVhost(), Name: r.GetName()})
	}
	if err := staticShovels(ctx, p); err != nil {
		return nil, err
	}
	return &adminv1.GetParameterResponse{Parameter: parameterOf(svc.broker.State(), p)}, nil
}

func (svc *parameterService) PutParameter(ctx context.Context, r *adminv1.PutParameterRequest) (*adminv1.PutParameterResponse, error) {
	p := r.GetParameter()
	if p == nil {
		return nil, violation("parameter", "want a parameter")
	}
	if err := mayChangeParameter(ctx, p.GetVhost(), p.GetComponent()); err != nil {
		return nil, err
	}
	parameter := meta.Parameter{VHost: p.GetVhost(), Component: p.GetComponent(), Name: p.GetName(), Value: []byte(p.GetValue())}
	if err := staticShovels(ctx, &parameter, svc.broker.State().Parameter(p.GetVhost(), p.GetComponent(), p.GetName())); err != nil {
		return nil, err
	}
	value, err := shovel.Unmasked(svc.broker.State(), &parameter)
	if err != nil {
		return nil, toStatus(err)
	}
	parameter.Value = value
	created, err := svc.broker.Admin().PutParameter(actor(ctx), parameter)
	if err != nil {
		return nil, toStatus(err)
	}
	warning := cmp.Or(cluster.IdleParameter(&parameter), svc.broker.Authors().DisabledWarning(&parameter))
	return &adminv1.PutParameterResponse{Created: created, Warnings: warningsOf(warning)}, nil
}

func (svc *parameterService) DeleteParameter(ctx context.Context, r *adminv1.DeleteParameterRequest) (*adminv1.DeleteParameterResponse, error) {
	if err := mayChangeParameter(ctx, r.GetVhost(), r.GetComponent()); err != nil {
		return nil, err
	}
	if err := staticShovels(ctx, svc.broker.State().Parameter(r.GetVhost(), r.GetComponent(), r.GetName())); err != nil {
		return nil, err
	}
	err := svc.broker.Admin().DeleteParameter(actor(ctx), r.GetVhost(), r.GetComponent(), r.GetName())
	return &adminv1.DeleteParameterResponse{}, toStatus(err)
}

func warningsOf(why string) []string {
	if why == "" {
		return nil
	}
	return []string{text(why)}
}
