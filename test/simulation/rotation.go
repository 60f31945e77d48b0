package simulation

import (
	"fmt"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// pairUser is the administrator as whom the sites call each other.
const pairUser = "standby"

// newPassword changes the password on the primary.
func (p *pair) newPassword(primary *site) error {
	p.password = fmt.Sprint("secret-", p.Now().Milliseconds())
	rng := p.random(rotation, "node")
	return eventually(func() error { return p.putUser(pick(rng, p.nodesOf(primary)...)) })
}

func (p *pair) putUser(n *testcluster.Node) error {
	return failure(n.Admin().PutUser(p.call(), &adminv1.PutUserRequest{Name: pairUser, Tags: []string{"administrator"},
		Secret: &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: p.password}}}))
}

func (p *pair) tellPassword(n *testcluster.Node) error {
	return failure(standbyAPI(n).FollowPrimary(p.call(), &adminv1.FollowPrimaryRequest{Password: p.password}))
}

// rotate changes the password. The operator may forget the standby until both sites complain.
func (p *pair) rotate(e event, primary, other *site) error {
	if err := p.newPassword(primary); err != nil {
		return err
	}
	if e.Node%2 == 0 {
		for _, s := range []*site{other, primary} {
			p.awaitComplaint(s)
		}
	}
	return p.insist(e, other, p.tellPassword)
}

func (p *pair) awaitComplaint(s *site) {
	rng := p.random(rotation, "status")
	err := eventually(func() error {
		r, err := standbyAPI(pick(rng, p.nodesOf(s)...)).GetStandby(p.call(), &adminv1.GetStandbyRequest{})
		return unless(r.GetStandby().GetUnauthenticated(), "%v %v", r, err)
	})
	p.Judge("complains", err == nil, false, "the password is wrong at %v: %v", p.Now(), err)
}
