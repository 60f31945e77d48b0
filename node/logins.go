package node

import (
	"fmt"
	"log/slog"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
	"github.com/brokerd/brokerd/node/config"
)

// backends makes the external backends of auth.backends. None of them dials before it is asked.
var backends = map[string]func(*config.Config, *slog.Logger) (auth.Backend, error){
	oauth.Name: func(c *config.Config, log *slog.Logger) (auth.Backend, error) {
		return oauth.New(c.OAuth2.Options, c.Auth.Timeout, log)
	},
}

// openLogins builds the chain of backends.
func (n *Node) openLogins() error {
	for _, name := range n.cfg.Auth.Backends {
		if open := backends[name]; open != nil {
			b, err := open(n.cfg, n.log)
			if err != nil {
				return fmt.Errorf("auth.%s: %w", name, err)
			}
			n.broker.Backends().Append(b)
		}
	}
	return nil
}
