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

// SeedVHost applies Options.VHostDefaults to a new vhost. A restored one gets none, because a length
// limit would discard what the backup holds.
func (b *Broker) SeedVHost(ctx context.Context, name string) (err error) {
	if b.opts.VHostDefaults == nil || name == b.opts.OwnVHost || Restores(ctx) {
		return nil
	}
	if _, restored := UnfinishedRestores(b.State())[UnfinishedRestore{VHost: name}.Parameter()]; restored {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.opts.CommitTimeout) // the vhost stays if its creator leaves
	defer cancel()
	limited := b.VHostLimits(name) != nil
	for _, d := range b.opts.VHostDefaults() {
		if m, invalid := pcre.Compile(d.VHosts); invalid != nil || !m.MatchString(name) {
			continue
		}
		if len(d.Limits) > 0 && !limited {
			limited, err = true, errors.Join(err, b.SetVHostLimits(ctx, name, defaultLimits(&d)))
		}
		if d.Policy != "" {
			err = errors.Join(err, b.commit(ctx, meta.PutPolicy{Policy: *d.PolicyIn(name)}))
		}
	}
	if err != nil {
		return fmt.Errorf("vhost '%s' was created, but lacks some of vhost_defaults: %w", name, err)
	}
	return nil
}
