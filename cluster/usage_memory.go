package cluster

import (
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/share"
)

// Idle objects take memory that nothing frees, so one vhost with enough of them would keep the alarm
// on for all. Each vhost has a share for them, which applies while memory is short.

// The bytes that an idle object takes, roughly.
const (
	connectionCost = 12 << 10
	channelCost    = 2 << 10
	consumerCost   = 1 << 10
	queueCost      = 4 << 10
	exchangeCost   = 1 << 10
	bindingCost    = 768
	wordCost       = 160 // of a binding's key, in a topic exchange
	// textCopies is how often the metadata and the routes hold names and arguments.
	textCopies = 4
)

// The clients of a vhost may always take 1/clientReserve of usage.objects, if only to delete its queues.
const clientReserve = 32

const shareUsedUp = "vhost '%s' has used up its share of this node's memory"

func (a *account) clientBytes() int64 {
	return int64(a.connections)*connectionCost + int64(a.channels)*channelCost + int64(a.consumers)*consumerCost
}

// countRoute adds an exchange or a binding to its vhost n times. mu is held.
func (u *usage) countRoute(entity meta.Entity, n int) {
	var vhost string
	switch e := entity.(type) {
	case *meta.Exchange:
		vhost, n = e.VHost, n*(exchangeCost+textCopies*(len(e.Name)+len(e.Arguments)))
	case *meta.Binding:
		text := len(e.Source) + len(e.Destination) + len(e.RoutingKey) + len(e.Arguments)
		vhost, n = e.VHost, n*(bindingCost+wordCost*strings.Count(e.RoutingKey, ".")+textCopies*text)
	default: // nil
		return
	}
	u.change(quota.Owner{Name: vhost}, func(a *account) { a.routes += int64(n) })
}

// hasObjectRoom reports whether a vhost is within its share.
func (b *Broker) hasObjectRoom(vhost string) bool {
	return b.usage.objects.Fits(vhost, 0) || vhost == b.opts.OwnVHost || !b.Adopted(upgrade.MemoryShares)
}

// Pools returns the memory of this node in which each vhost has a share.
func (b *Broker) Pools() []share.Named { return b.opts.Memory.Pools() }

// admitClient returns 530 if a's vhost may have no further connection, channel or consumer. mu is held.
func (u *usage) admitClient(a *Access, what string) error {
	if v := u.accounts[quota.Owner{Name: a.vhost}]; v == nil || a.broker.hasObjectRoom(a.vhost) || v.clientBytes() < u.objects.Size()/clientReserve {
		return nil
	}
	return errNotAllowed("%s refused: "+shareUsedUp, what, a.vhost)
}

// CountConsumers counts consumers that start or, if n is negative, have ended. It returns 530 instead
// if the vhost may have no more. It does not block, and a may be nil.
func (a *Access) CountConsumers(n int) error {
	if a == nil {
		return nil
	}
	u := a.broker.usage
	u.mu.Lock()
	defer u.mu.Unlock()
	if n > 0 {
		if err := u.admitClient(a, "consumer"); err != nil {
			return err
		}
	}
	if _, open := u.open[a]; open {
		u.countConsumers(a, n)
	}
	return nil
}

func (u *usage) countConsumers(a *Access, n int) {
	a.consumers += n
	u.change(quota.Owner{Name: a.vhost}, func(v *account) { v.consumers += n })
}
