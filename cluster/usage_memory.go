package cluster

import (
	"cmp"
	"iter"

	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/share"
)

// Idle objects take memory that nothing frees, so one vhost with enough of them would keep the alarm
// on for all. Each vhost has a share for them, which applies while memory is short.

// The clients of a vhost may always take 1/clientReserve of usage.objects, if only to delete its queues.
const clientReserve = 32

const shareUsedUp = "vhost '%s' has used up its share of this node's memory"

// charges are the bytes that a vhost takes beside the fixed cost of its connections, channels and
// consumers.
type charges struct {
	entities entityBytes
	clients  int64 // see Access.Charge and usage.chargePatterns
	engines  int64 // see usage.chargeEngine
}

// entityBytes sums cost.Basic and cost.Of.
type entityBytes struct{ basic, full int64 }

// bytesOf returns the bytes of an entity, which may be nil, and its vhost.
func bytesOf(e meta.Entity) (string, entityBytes) {
	vhost, full := cost.Of(e)
	return vhost, entityBytes{int64(cost.Basic(e)), int64(full)}
}

func (b entityBytes) plus(o entityBytes) entityBytes {
	return entityBytes{b.basic + o.basic, b.full + o.full}
}

func (b entityBytes) minus(o entityBytes) entityBytes {
	return entityBytes{b.basic - o.basic, b.full - o.full}
}

// clientBytes and bytes return what the vhost is charged, with or without upgrade.FullAccounts.
func (a *account) clientBytes(full bool) int64 {
	n := int64(a.connections)*cost.Connection + int64(a.channels)*cost.Channel + int64(a.consumers)*cost.Consumer
	if full {
		n += int64(a.connections)*cost.Greeting + a.charges.clients
	}
	return n
}

func (a *account) bytes(full bool) int64 {
	if full {
		return a.clientBytes(true) + a.charges.entities.full + a.charges.engines
	}
	return a.clientBytes(false) + a.charges.entities.basic
}

// chargeEntity applies one change of the metadata to the share of its vhost.
func (u *usage) chargeEntity(c meta.Change) {
	was, before := bytesOf(c.Before)
	is, after := bytesOf(c.After)
	vhost := cmp.Or(is, was)
	if vhost == "" || before == after {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.change(quota.Owner{Name: vhost}, func(a *account) { a.charges.entities = a.charges.entities.plus(after).minus(before) })
}

// chargeState is chargeEntity for a whole state. It also follows an upgrade.
func (u *usage) chargeState(s *meta.State) {
	sums := make(map[string]entityBytes)
	addAll(sums, s.VHosts())
	addAll(sums, s.Permissions())
	addAll(sums, s.TopicPermissions())
	addAll(sums, s.Exchanges())
	addAll(sums, s.QueuesWithRecords())
	addAll(sums, s.Bindings())
	addAll(sums, s.Policies())
	addAll(sums, s.Parameters())
	addAll(sums, s.Assignments())

	u.mu.Lock()
	defer u.mu.Unlock()
	u.full = upgrade.FullAccounts.In(s)
	for of := range u.accounts {
		if _, exists := sums[of.Name]; !exists && !of.User {
			sums[of.Name] = entityBytes{}
		}
	}
	for vhost, sum := range sums {
		u.change(quota.Owner{Name: vhost}, func(a *account) { a.charges.entities = sum })
	}
}

func addAll[E meta.Entity](sums map[string]entityBytes, all iter.Seq[E]) {
	for e := range all {
		if vhost, n := bytesOf(e); vhost != "" {
			sums[vhost] = sums[vhost].plus(n)
		}
	}
}

// chargeEngine adds to the bytes that the engines of a vhost's streams have grown by.
func (u *usage) chargeEngine(vhost string, bytes int) {
	if vhost == "" {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.change(quota.Owner{Name: vhost}, func(a *account) { a.charges.engines += int64(bytes) })
}

// fullCharges implements upgrade.Survey.FullCharges.
func (u *usage) fullCharges() map[string]int64 {
	var then share.Pool
	then.Resize(u.objects.Size())
	u.mu.Lock()
	defer u.mu.Unlock()
	for of, a := range u.accounts {
		if !of.User {
			(&share.Holding{Pool: &then, Tenant: of.Name}).Set(a.bytes(true))
		}
	}
	large := make(map[string]int64)
	for _, vhost := range then.Large() {
		large[vhost] = then.Held(vhost)
	}
	return large
}

// hasFullRoom is hasObjectRoom for the objects that only upgrade.FullAccounts counts.
func hasFullRoom(b *Broker, vhost string) bool {
	return b.hasObjectRoom(vhost) || !b.Adopted(upgrade.FullAccounts)
}

// hasObjectRoom reports whether a vhost is within its share.
func (b *Broker) hasObjectRoom(vhost string) bool {
	return b.usage.objects.Fits(vhost, 0) || vhost == b.opts.OwnVHost || !b.Adopted(upgrade.MemoryShares)
}

// Pools returns the memory of this node in which each vhost has a share.
func (b *Broker) Pools() []share.Named { return b.opts.Memory.Pools() }

// admitClient returns 530 if a's vhost may have no further connection, channel or consumer. mu is held.
func (u *usage) admitClient(a *Access, what string) error {
	if v := u.accounts[quota.Owner{Name: a.vhost}]; v == nil || a.broker.hasObjectRoom(a.vhost) || v.clientBytes(u.full) < u.objects.Size()/clientReserve {
		return nil
	}
	return errClientLimit("%s refused: "+shareUsedUp, what, a.vhost)
}

// CheckShare returns 530 if the clients of the vhost may take no more memory. what names the object
// that is refused. It does not block, and a may be nil.
func (a *Access) CheckShare(what string) error {
	if a == nil || hasFullRoom(a.broker, a.vhost) {
		return nil
	}
	u := a.broker.usage
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.admitClient(a, what)
}

// Charge adds bytes to what the connection counts for in the share of its vhost, or takes back a
// negative number. Close takes back the rest. It does not block, and a may be nil.
func (a *Access) Charge(bytes int) {
	if a == nil || bytes == 0 {
		return
	}
	u := a.broker.usage
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, open := u.open[a]; open {
		u.chargeClient(a, int64(bytes))
	}
}

func (u *usage) chargeClient(a *Access, bytes int64) {
	a.charged += bytes
	u.change(quota.Owner{Name: a.vhost}, func(v *account) { v.charges.clients += bytes })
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
