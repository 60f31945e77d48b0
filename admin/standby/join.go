package standby

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Follow makes this cluster a standby, and returns warnings. It adds its findings to report.
func (s *Service) Follow(ctx context.Context, r *adminv1.FollowPrimaryRequest, report *check.Report) (warnings []string, _ error) {
	p, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	at, errURL := p.Endpoint.with(r)
	own, errOwn := parseAddresses("own_addresses", r.GetOwnAddresses())
	if err := cmp.Or(errURL, errOwn, upgraded(s.broker.State(), "this cluster")); err != nil {
		return nil, err
	}
	if strings.TrimSpace(r.GetUrl())+r.GetPassword() == "" && (!bytes.Equal(at.CA, p.Endpoint.CA) || own != nil && !slices.Equal(own, p.Own)) {
		return nil, invalid("password: other authorities or addresses need it again") // or they would learn the stored one
	}
	other := &partner{s: s, at: at}
	defer other.close()
	a, err := other.ask(ctx, &request{Op: opGreet})
	if err != nil {
		return nil, err
	}
	p, other.cluster = s.pair(), a.From.Cluster
	p.Endpoint = at
	superseded := p.Role == meta.Superseded && p.Partner == other.cluster
	if superseded || p.detachedFrom(other.cluster) { // a rescue may need a new password
		if err := s.become(ctx, p, p.Role); err != nil {
			return nil, err
		}
	}
	if err := s.mayFollow(ctx, p, other.cluster, r.GetDiscard()); err != nil {
		return nil, err
	}
	if own != nil {
		p.Own = own
	}
	back := at
	if back.Addresses = p.Own; p.Own == nil {
		back.Addresses = announced(s.broker.State())
	}
	if slices.ContainsFunc(own, func(a string) bool { return slices.Contains(at.Addresses, a) }) {
		return nil, invalid("own_addresses: want those of this cluster, not the primary's")
	}
	if back.exposed() && !at.exposed() && !r.GetInsecure() {
		return nil, invalid("the primary would call this cluster unencrypted: use grpcs://, or allow it with --insecure")
	}
	p.Keys.make()
	if a, err = other.ask(ctx, &request{Op: opPair, Endpoint: back, Called: at.Addresses, Key: p.Keys.public()}); err != nil {
		return nil, err
	}
	if err := s.mayFollow(ctx, p, other.cluster, r.GetDiscard()); err != nil { // clients have gone on meanwhile
		return nil, err
	}
	if a.Warning != "" {
		warnings = append(warnings, a.Warning)
	}
	if p.Role == meta.Unpaired {
		warnings = append(warnings, "the primary's users and permissions replace those of this cluster")
	}
	var omitted []omission
	if p.Role != meta.Standby {
		omitted = s.omissions(ctx)
	}
	err = s.edit(ctx, p, func(now *pair) meta.PairRole {
		if now.Role != meta.Standby || r.GetDiscard() {
			now.progress = progress{}
		}
		now.Founder, now.Forced, now.Report.Error = a.Founder, false, ""
		was := now.spec
		now.spec = spec{Self: p.Self, Partner: other.cluster, Generation: a.From.Generation, Endpoint: at, Own: p.Own, Since: now.Since}
		now.Followed, now.Keys = time.Now(), keys{Seed: p.Keys.Seed, Partner: a.From.Key}
		if was.Remembers && was.Partner == other.cluster {
			now.Replaced, now.Remembers, now.Keys.Detached = was.Replaced, true, was.Keys.Detached
		}
		return meta.Standby
	})
	if err != nil {
		return nil, err
	}
	omitted = slices.DeleteFunc(omitted, func(o omission) bool { return o.Messages == 0 }) // a new cluster may have configured ones
	s.recordOmitted(ctx, omitted)
	announce(report, omitted)
	s.checkPartner(ctx, report, meta.Primary, meta.Yielding)
	return warnings, nil
}

func upgraded(s *meta.State, who string) error {
	if !s.MayStore(meta.FeaturePairs) {
		return refusef("%s has not finished its upgrade to %s: run %s there", who, meta.Release05,
			shell.Offer(s.ClusterID(), "upgrade finish"))
	}
	return nil
}

// mayFollow refuses to follow the cluster with an ID if that could erase something.
func (s *Service) mayFollow(ctx context.Context, p *pair, primary string, discard bool) error {
	switch {
	case primary == p.Self:
		return refusef("%s is this cluster itself, or a copy of its disks", p.Endpoint)
	case p.detachedFrom(primary):
		if !discard && s.checkNew(ctx, false) != nil {
			return refusef("this cluster has served beside %s, and may hold messages that it lacks: "+
				"run %s first, or give them up with --discard", p.Endpoint, shell.Offer(p.Self, "standby rescue"))
		}
	case p.Role == meta.Unpaired:
		return s.checkNew(ctx, discard)
	case p.Role != meta.Standby && p.Role != meta.Superseded:
		return refusef("this cluster is the primary: to swap the roles, run %s on its standby", shell.Offer(p.Partner, "standby switchover"))
	case discard:
	case primary != p.Partner:
		return refusef("%s is another cluster than the one that this cluster is paired with: --discard gives up all that it holds", p.Endpoint)
	case p.Pending:
		return refusef("this cluster may hold messages that its successor lacks: run %s first, or give them up with --discard",
			shell.Offer(p.Self, "standby rescue"))
	}
	return nil
}

// accept makes this cluster the primary of the one that asks.
func (s *Service) accept(ctx context.Context, p *pair, r *request, a *reply) error {
	if err := cmp.Or(upgraded(s.broker.State(), "it"), readable(s.broker.State(), &r.From)); err != nil {
		return err
	} else if p.Role > meta.Yielding {
		return refusef("it is not the primary")
	} else if p.Role != meta.Unpaired && p.Partner != r.From.Cluster {
		return refusef("it has the standby %s already: run %s there first", p.Endpoint, shell.Offer(p.Self, "standby detach"))
	}
	p.Partner, p.Endpoint, p.Generation, p.Deadline = r.From.Cluster, r.Endpoint, max(p.Generation, r.From.Generation, 1), time.Time{}
	p.Founder, p.Own, a.Founder = s.broker.LastingID(), r.Called, s.broker.LastingID()
	p.Keys.make()
	p.Followed, p.Keys.Partner = time.Now(), r.Key
	if err := s.probe(ctx, r.Endpoint); err != nil {
		a.Warning = fmt.Sprintf("the primary cannot reach this cluster at %s (%s), which it needs after a switchover or a promotion: "+
			"check admin.listen, and repeat this command with --advertise and both sites in --primary-ca", r.Endpoint, textOf(err))
	}
	return s.become(ctx, p, meta.Primary)
}

// StandbyIsOlder reports whether this cluster is known to have a standby that could not read the
// formats of this release.
func (s *Service) StandbyIsOlder(ctx context.Context) bool {
	s.Greet(ctx)
	heard := s.heard.Load()
	if heard == nil || heard.value.Cluster != s.pair().Partner {
		return false
	}
	return heard.value.Role == meta.Standby && heard.value.Version < meta.CommandVersion
}

// readable refuses a standby that may not understand the formats of s.
func readable(s *meta.State, standby *greeting) error {
	if standby.Version < uint32(s.OldestReader()) {
		return refusef("the standby's release is too old: upgrade it to %s or later", s.OldestReader())
	}
	return nil
}

// probe checks an endpoint without a login.
func (s *Service) probe(ctx context.Context, at endpoint) error {
	conn, err := at.dial(s.dialer, 0)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	_, err = healthv1.NewHealthClient(conn).Check(ctx, new(healthv1.HealthCheckRequest))
	return err
}

// Detach makes a primary forget the other cluster.
func (s *Service) Detach(ctx context.Context) error {
	s.Greet(ctx)
	p, err := s.current(ctx)
	if err != nil || p.Role == meta.Unpaired {
		return err
	} else if p.Role > meta.Yielding {
		return refusef("only a primary can detach: run it there, or make this cluster one with %s", promoteCommand(p.Self))
	}
	p.spec = spec{Self: p.Self, Replaced: p.Replaced, Remembers: p.Remembers, Generation: p.Generation, Keys: p.Keys.without(p.Partner),
		Unskipped: p.Unskipped, Silent: p.Silent}
	p.progress = progress{Known: p.Known, Held: p.Held, Census: p.Census} // for a late rescue
	return s.become(ctx, p, meta.Unpaired)
}
