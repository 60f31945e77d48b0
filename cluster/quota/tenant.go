package quota

import "math"

// Tenant holds the quotas of a user in a vhost at one moment. The zero value has none.
type Tenant struct{ accounts [2]*account }

// Tenant returns the current quotas of a user in a vhost. It takes no lock.
func (l *Ledger) Tenant(vhost, user string) Tenant {
	return Tenant{[2]*account{l.account(Owner{true, user}), l.account(Owner{false, vhost})}}
}

// stages is the number of quotas that a load passes, those of the user first.
const stages = 2 * int(kinds)

func (t Tenant) stage(i int) *quota {
	if a := t.accounts[i/int(kinds)]; a != nil {
		return a[i%int(kinds)]
	}
	return nil
}

// Slice is the size at which a publisher ends a load, so that connections take turns in small
// steps. Both numbers are 0 without quotas, and otherwise neither is.
type Slice struct{ Messages, Bytes uint32 }

// Slice returns the size of the tenant's loads.
func (t Tenant) Slice() Slice {
	if t == (Tenant{}) {
		return Slice{}
	}
	messages, bytes := float64(math.MaxInt32), float64(math.MaxInt32)
	for i := range stages {
		switch q := t.stage(i); {
		case q == nil:
		case q.Kind == Messages:
			messages = min(messages, float64(q.limit)*sliceTime)
		case q.Kind == Bytes:
			bytes = min(bytes, float64(q.limit)*sliceTime)
		default:
			bytes = min(bytes, float64(q.limit)/spaceSlices)
		}
	}
	return Slice{uint32(max(messages, 1)), uint32(max(bytes, 1))}
}

// Load is a run of messages that pass the quotas together.
type Load struct {
	Cost [kinds]uint64

	stage  int     // the quotas before it are passed
	ticket *ticket // for the quota at stage; may be nil
}

// Withdraw gives up the load's place in a line.
func (l *Load) Withdraw() {
	if l.ticket != nil {
		l.ticket.withdraw()
		l.ticket = nil
	}
}

// Wait says why a load cannot pass yet. It is zero for one that has passed.
type Wait struct {
	// Over is closed when Admit should be called again. It may miss a change of the limits, or of the
	// answer of worker, so the caller also tries again from time to time.
	Over    <-chan struct{}
	Reason  string // names the quota
	Blocked bool   // time alone does not end the wait
}

// Client is the state of one connection, which presents one load at a time.
type Client struct {
	// Link keeps parked bytes from blocking the connection, which may be the one to forward them.
	Link  bool
	turns [stages]turn
}

// Admit takes l through as many of t's quotas as it can without waiting. worker reports whether
// the connection holds unsettled deliveries.
func (c *Client) Admit(t Tenant, l *Load, worker func() bool) Wait {
	for ; l.stage < stages; l.stage, l.ticket = l.stage+1, nil {
		q := t.stage(l.stage)
		if q == nil || l.Cost[q.Kind] == 0 {
			continue
		}
		cost := float64(l.Cost[q.Kind])
		if q.space != nil {
			over, full := q.space.take(cost, false, c.Link)
			if over != nil && worker() {
				over, full = q.space.take(cost, true, c.Link)
			}
			if over != nil {
				return Wait{over, q.reason, full}
			}
			continue
		}
		if l.ticket == nil {
			if l.ticket = q.bucket.take(&c.turns[l.stage], cost); l.ticket == nil {
				continue
			}
		}
		select {
		case <-l.ticket.passed:
		default:
			return Wait{Over: l.ticket.passed, Reason: q.reason}
		}
	}
	return Wait{}
}
