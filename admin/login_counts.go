package admin

import (
	"context"
	"sync"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// loginBase has the counts of logins at the last reset. The counters themselves never fall, because
// the metrics read them too.
type loginBase struct {
	mu                sync.Mutex
	accepted, refused [2]uint64 // AMQP and HTTP
}

// loginCounts returns the logins since the last reset, which is now if reset is set.
func (a *api) loginCounts(reset bool, u *Usage) []*adminv1.LoginCounts {
	base := &a.meter.logins
	base.mu.Lock()
	defer base.mu.Unlock()
	st := a.AMQP.Stats()
	counts := []*adminv1.LoginCounts{
		{Protocol: "amqp091", Accepted: st.LoginsAccepted, Refused: st.LoginsRefused},
		{Protocol: "http", Accepted: u.HTTPLoginsAccepted, Refused: u.HTTPLoginsRefused},
	}
	for i, c := range counts {
		if reset {
			base.accepted[i], base.refused[i] = c.Accepted, c.Refused
		}
		c.Accepted -= min(base.accepted[i], c.Accepted) // u may be older than the reset
		c.Refused -= min(base.refused[i], c.Refused)
	}
	return counts
}

// ResetLogins implements adminv1.NodeServiceServer.
func (a *api) ResetLogins(ctx context.Context, r *adminv1.ResetLoginsRequest) (*adminv1.ResetLoginsResponse, error) {
	if out, done, err := forward(ctx, a, r.GetNode(), adminv1.NodeServiceClient.ResetLogins, r); done {
		return out, err
	}
	a.loginCounts(true, new(a.Host.Usage()))
	return &adminv1.ResetLoginsResponse{}, nil
}
