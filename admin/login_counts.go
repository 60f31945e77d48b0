package admin

import (
	"context"
	"maps"
	"slices"
	"sync"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// loginBase has the counts of logins at the last reset. The counters themselves never fall, because
// the metrics read them too.
type loginBase struct {
	mu                sync.Mutex
	accepted, refused map[string]uint64 // by protocol
}

// loginCounts returns the logins since the last reset, which is now if reset is set.
func (svc *nodeService) loginCounts(reset bool, u *Usage) []*adminv1.LoginCounts {
	base := svc.logins
	base.mu.Lock()
	defer base.mu.Unlock()
	var counts []*adminv1.LoginCounts
	stats := svc.amqp.ProtocolStats()
	for _, p := range slices.Sorted(maps.Keys(stats)) {
		counts = append(counts, &adminv1.LoginCounts{Protocol: p, Accepted: stats[p].LoginsAccepted, Refused: stats[p].LoginsRefused})
	}
	counts = append(counts, &adminv1.LoginCounts{Protocol: "http", Accepted: u.HTTPLoginsAccepted, Refused: u.HTTPLoginsRefused})
	if reset {
		base.accepted, base.refused = make(map[string]uint64), make(map[string]uint64)
	}
	for _, c := range counts {
		if reset {
			base.accepted[c.Protocol], base.refused[c.Protocol] = c.Accepted, c.Refused
		}
		c.Accepted -= min(base.accepted[c.Protocol], c.Accepted) // u may be older than the reset
		c.Refused -= min(base.refused[c.Protocol], c.Refused)
	}
	return counts
}

func (svc *nodeService) ResetLogins(ctx context.Context, r *adminv1.ResetLoginsRequest) (*adminv1.ResetLoginsResponse, error) {
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.ResetLogins, r); done {
		return out, err
	}
	svc.loginCounts(true, new(svc.host.Usage()))
	return &adminv1.ResetLoginsResponse{}, nil
}
