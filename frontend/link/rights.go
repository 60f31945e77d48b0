package link

import (
	"cmp"
	"context"
	"maps"
	"sync"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
)

// attempt calls j.Run for as long as the job's author could set it again, or need not.
func (j *Job) attempt(ctx context.Context, b *cluster.Broker, r *Reporter) (err error) {
	if j.outlivesAuthor(b) {
		err = j.Run(ctx, r)
		return cmp.Or(context.Cause(ctx), err)
	}
	ctx, stop, err := b.Authors().While(ctx, j.Author, j.VHost)
	if err != nil {
		return err
	}
	defer stop()
	if ctx.Err() == nil {
		err = j.Run(ctx, r)
	}
	if ctx.Err() != nil && j.outlivesAuthor(b) { // the upgrade was finished meanwhile
		return ErrAgain
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (j *Job) outlivesAuthor(b *cluster.Broker) bool {
	return j.OwnLogins && b.Adopted(upgrade.LinkAuthors)
}

// bindings are those that a local connection has made. The link reads their exchanges through
// them, so it needs the right to do so for as long as it runs.
type bindings struct {
	mu   sync.Mutex
	made map[binding]struct{}
}

type binding struct{ source, key, destination, arguments string }

// note records a method that has succeeded.
func (b *bindings) note(m wire.Method) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.made == nil {
		b.made = make(map[binding]struct{})
	}
	switch m := m.(type) {
	case *wire.QueueBind:
		b.made[binding{m.Exchange, m.RoutingKey, m.Queue, string(m.Arguments.Encode())}] = struct{}{}
	case *wire.QueueUnbind:
		delete(b.made, binding{m.Exchange, m.RoutingKey, m.Queue, string(m.Arguments.Encode())})
	case *wire.ExchangeBind:
		b.made[binding{m.Source, m.RoutingKey, m.Destination, string(m.Arguments.Encode())}] = struct{}{}
	case *wire.ExchangeUnbind:
		delete(b.made, binding{m.Source, m.RoutingKey, m.Destination, string(m.Arguments.Encode())})
	}
}

// check returns an error if c could not open its vhost or make one of the bindings again.
func (b *bindings) check(c *frontend.Conn) error {
	b.mu.Lock()
	made := maps.Clone(b.made)
	b.mu.Unlock()
	for one := range made {
		if err := c.Cluster.CheckSubscribe(one.source, one.key); err != nil {
			return err
		}
	}
	return c.CheckVHost()
}
