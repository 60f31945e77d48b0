package protocolsuite

import (
	"context"
	"log/slog"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// provider knows the user "asked", who may do everything, and "mute", who may not publish.
type provider struct{}

func (provider) Name() string                { return "suite" }
func (provider) PerClient() bool             { return false }
func (provider) Check(context.Context) error { return nil }
func (provider) Close()                      {}

func (provider) Login(_ context.Context, c auth.Credentials) (*auth.Account, error) {
	if c.Name != "asked" && c.Name != "mute" {
		return nil, auth.ErrLoginRefused
	}
	return &auth.Account{Name: c.Name, Ask: func(_ context.Context, c auth.Credentials, q auth.Question) error {
		if c.Name == "mute" && q.Op == auth.Write {
			return auth.ErrLoginRefused
		}
		return nil
	}}, nil
}

// brief adds the user "brief", whose logins expire soon.
type brief struct{ *auth.Remote }

func (b brief) Login(ctx context.Context, c auth.Credentials) (*auth.Identity, error) {
	if c.Name != "brief" {
		return b.Remote.Login(ctx, c)
	}
	id, err := b.Remote.Login(ctx, auth.Credentials{Name: "asked"})
	if err == nil {
		id.Name, id.Expires = c.Name, time.Now().Add(50*time.Millisecond)
	}
	return id, err
}

// externalUser checks that an idle connection ends with its credentials, and that rights which only
// a provider knows are asked for.
func externalUser(n *Node, d Driver, queue string) {
	n.Broker.Backends().Append(brief{auth.NewRemote(provider{}, auth.RemoteOptions{Timeout: Patience, Logger: slog.New(slog.DiscardHandler)})})
	if c, err := d.Dial(n, "brief"); err == nil { // a slow client meets the expiry here
		defer c.Close()
	}
	testwait.Until(n.t, "expired", func() bool { return n.Server.ExpiredLogins() == 1 && len(n.Server.Connections()) == 0 })
	c := n.dial(d, "asked")
	n.must(c.Consume(queue, 0))
	n.must(n.dial(d, "asked").Publish(queue, small, 3))
	n.expect(c, small, 3)
	n.refused(n.dial(d, "mute").Publish(queue, small, 1), "refused for user 'mute'")
}
