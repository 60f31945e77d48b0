package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/pcre"
)

func defaultLimits(d *policy.VHostDefault) Limits {
	l := Limits{}
	for name, n := range d.Limits {
		l[Limit(name)] = n
	}
	return l
}

// CheckVHostDefault checks what d.Check cannot.
func CheckVHostDefault(d *policy.VHostDefault) error { return CheckVHostLimits(defaultLimits(d)) }

// defaultsOf returns the VHostDefaults that match a vhost.
func (o *Options) defaultsOf(vhost string) (list []policy.VHostDefault) {
	if o.VHostDefaults == nil || vhost == o.OwnVHost {
		return nil
	}
	for _, d := range o.VHostDefaults() {
		if m, invalid := pcre.Compile(d.VHosts); invalid == nil && m.MatchString(vhost) {
			list = append(list, d)
		}
	}
	return list
}

// DefaultPolicies returns the policies that SeedVHost would give a new vhost.
func (ad *Admin) DefaultPolicies(vhost string) (list []*meta.Policy) {
	for _, d := range ad.broker.opts.defaultsOf(vhost) {
		if d.Policy != "" {
			list = append(list, d.PolicyIn(vhost))
		}
	}
	return list
}

// SeedVHost applies Options.VHostDefaults to a new vhost. A restored one gets none, because a length
// limit would discard what the backup holds.
func (ad *Admin) SeedVHost(ctx context.Context, name string) (err error) {
	defaults := ad.broker.opts.defaultsOf(name)
	if len(defaults) == 0 || Restores(ctx) {
		return nil
	}
	if _, restored := UnfinishedRestores(ad.state())[UnfinishedRestore{VHost: name}.Parameter()]; restored {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ad.broker.opts.CommitTimeout) // the vhost stays if its creator leaves
	defer cancel()
	limited := ad.state().Parameter(name, VHostLimitsComponent, VHostLimitsName) != nil
	for _, d := range defaults {
		if len(d.Limits) > 0 && !limited {
			limited, err = true, errors.Join(err, ad.SetVHostLimits(ctx, name, defaultLimits(&d)))
		}
		if d.Policy != "" {
			err = errors.Join(err, ad.commit(ctx, meta.PutPolicy{Policy: *d.PolicyIn(name)}))
		}
	}
	if err != nil {
		return fmt.Errorf("vhost '%s' was created, but lacks some of vhost_defaults: %w", name, err)
	}
	return nil
}
