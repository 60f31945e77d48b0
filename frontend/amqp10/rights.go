package amqp10

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// forbids reports whether err, which may be nil, is a missing permission that must end its link or
// session. RabbitMQ's clients raise their security errors only then. A reserved name and a false
// user-id have the same condition, but end nothing.
func (c *conn) forbids(err error) bool {
	return errors.Is(err, wire.ErrNoPermission) && upgrade.AMQP10Refusals.In(c.Cluster.State())
}

// reviewTargets detaches the links whose targets the user may no longer write to, so that a client
// that has set a token need not publish to learn it. The reader calls it.
func (c *conn) reviewTargets() {
	for _, s := range c.sessions {
		s.run(func() {
			for _, l := range s.links {
				if l.in == nil || l.in.pub == nil || l.in.anonymous {
					continue
				}
				if err := c.Access.CheckPublish(string(l.in.to.exchange)); err != nil {
					l.close(err, true)
				}
			}
		})
	}
}
