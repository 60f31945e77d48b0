package meta

import "github.com/brokerd/brokerd/amqp/wire"

const (
	// ParkingVHost holds the queues in which the links of all vhosts park messages.
	ParkingVHost = "brokerd-parked"
	// ParkedFor is the argument of such a queue that names the vhost of its link.
	ParkedFor = "x-parked-for"
)

// TenantOf returns the vhost for whose quota q counts, and with which it is deleted.
func (s *scalars) TenantOf(q *Queue) string {
	if q.VHost == ParkingVHost && s.version >= FeatureTenants {
		args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
		if v, _ := args.Get(ParkedFor); v.Str != "" {
			return v.Str
		}
	}
	return q.VHost
}

// dropParked deletes what the links of a vhost have parked.
func (t *txn) dropParked(vhost string) {
	for _, q := range under(t.queues, key(ParkingVHost)) {
		if t.TenantOf(q) == vhost {
			t.drop(q)
		}
	}
}
