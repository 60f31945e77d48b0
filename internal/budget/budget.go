package budget

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/share"
)

// Use is what memory is held for.
type Use uint8

// Accounts reserve the uses before InFlight. The others are counted.
const (
	Handshakes   Use = iota // input before a login
	Arriving                // incomplete frames and messages
	Transactions            // messages that wait for a commit
	Unpacking               // decompression
	Requests                // of the gRPC and HTTP APIs
	InFlight                // input that no queue has taken yet
	Held                    // messages that wait for a quota or a full queue
	Links                   // messages from other brokers

	// The node makes these copies of messages for itself, so no client waits for them.
	SentBodies     // remembered by the sending ends of connections between nodes
	ReceivedBodies // the like at the receiving ends, as much as the senders decide
	Transfers      // the like at both ends of the transfer of a snapshot; the share is for each
	Unroutable     // messages that undo has yet to store
	uses
)

// firstCopy is the first use that is no input.
const firstCopy = SentBodies

// String returns the name that operators see.
func (u Use) String() string {
	return [uses]string{"handshakes", "arriving", "transactions", "unpacking", "requests", "in_flight", "held", "links",
		"sent_bodies", "received_bodies", "transfers", "unroutable"}[u]
}

// parts holds the divisors of the memory limit. The uses from Arriving to Requests share one part.
var parts = [uses]int64{Handshakes: 16, Arriving: 4, Transactions: 4, Unpacking: 4, Requests: 4, InFlight: 8, Held: 8, Links: 8,
	SentBodies: 32, ReceivedBodies: 32, Transfers: 32, Unroutable: 4}

const (
	// Allowance is how many bytes an account gets without ever waiting, after the login.
	Allowance = 64 << 10
	// LoginAllowance is the same before the login. It has room for a usual token or certificate.
	LoginAllowance = 16 << 10
	// Patience is the usual time after which a client that has stopped sending may be evicted.
	Patience = 5 * time.Second
)

// Budget is the memory of one node for input and output.
type Budget struct {
	// Output holds what clients have not read yet, by vhost.
	Output share.Pool
	// Relayed holds the large deliveries that other nodes have not passed to their clients yet.
	Relayed share.Pool

	spare   atomic.Int64 // see SetSpare
	memory  atomic.Int64
	used    [uses]atomic.Int64
	tallies [uses]atomic.Int64 // those that hold bytes
	aside   atomic.Int64       // see Account.SetAside
	evicted atomic.Uint64
	// Strangers have a pool of their own, so that they cannot delay users.
	strangers, users pool
}

// New returns the budget of a node whose memory limit is the given number of bytes.
func New(memory int64, patience time.Duration) *Budget {
	b := new(Budget)
	b.strangers = pool{budget: b, use: Handshakes, allowance: LoginAllowance, small: 2 * LoginAllowance, patience: patience / 2}
	b.users = pool{budget: b, use: Arriving, allowance: Allowance, small: 2 << 20, patience: patience}
	b.SetMemory(memory)
	return b
}

// Memory returns the node's memory limit.
func (b *Budget) Memory() int64 { return b.memory.Load() }

// SetMemory changes the node's memory limit. Reservations above a lower one stay valid.
func (b *Budget) SetMemory(bytes int64) {
	b.memory.Store(bytes)
	b.Output.Resize(bytes / 4)
	b.Relayed.Resize(bytes / 8)
	for _, p := range []*pool{&b.strangers, &b.users} {
		p.mu.Lock()
		p.serve()
		p.mu.Unlock()
	}
}

// Share returns how many bytes u may take.
func (b *Budget) Share(u Use) int64 { return b.Memory() / parts[u] }

// Used returns how many bytes u takes.
func (b *Budget) Used(u Use) int64 { return b.used[u].Load() }

// Count adds n bytes, which may be negative, to u without waiting.
func (b *Budget) Count(u Use, n int64) { b.used[u].Add(n) }

// Full reports whether u has taken its share.
func (b *Budget) Full(u Use) bool { return b.Used(u) >= b.Share(u) }

// Aside returns the bytes that accounts have set aside.
func (b *Budget) Aside() int64 { return b.aside.Load() }

// Contended reports whether a user waits for a reservation.
func (b *Budget) Contended() bool { return b.users.waiting.Load() > 0 }

// Stats is a snapshot of a Budget.
type Stats struct {
	Bytes   map[string]uint64 // of input, by Use.String
	Copies  map[string]uint64 // the like for the other uses
	Total   uint64            // of Bytes
	Waiting int               // reservations
	Evicted uint64            // accounts, since the start
}

// Stats returns who holds what.
func (b *Budget) Stats() Stats {
	s := Stats{Bytes: make(map[string]uint64), Copies: make(map[string]uint64), Evicted: b.evicted.Load()}
	s.Waiting = int(b.users.waiting.Load() + b.strangers.waiting.Load())
	for u := range uses {
		n := uint64(b.Used(u))
		if u >= firstCopy {
			s.Copies[u.String()] = n
			continue
		}
		s.Bytes[u.String()] = n
		s.Total += n
	}
	return s
}
