package amqp10

import (
	"strings"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// forbids reports whether e, which may be nil, is a missing permission that must end its link or
// session. RabbitMQ's clients raise their security errors only then. A reserved name and a false
// user-id have the same condition, but not the text "read access to ...".
func (c *conn) forbids(e *wire10.Error) bool {
	if e == nil || e.Condition != unauthorized {
		return false
	}
	_, rest, _ := strings.Cut(e.Description, " ")
	return strings.HasPrefix(rest, "access to ") && upgrade.AMQP10Refusals.In(c.Cluster.State())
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
