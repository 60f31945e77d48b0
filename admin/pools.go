package admin

import (
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// The pools of a Server. One user alone gets half of each; see package slots.
const (
	maxConns, reservedConns     = 512, 32 // on TCP, after their login
	maxStreams, reservedStreams = 128, 64 // open at a time, on all listeners
)

// watcherMemory bounds what a watch of the topology takes while its client does not read.
const watcherMemory = 128 << 10

// maxWatches returns the size of the pool of those watches, which have a quarter of the memory limit.
func maxWatches(memory int64) int { return int(min(memory/4/watcherMemory, 4096)) }

// poolOf returns the pool of a streaming method.
func (s *Server) poolOf(method string) *slots.Pool {
	if method == adminv1.WatchService_WatchTopology_FullMethodName {
		return &s.watches
	}
	return &s.streams
}

// owner returns whose share a call uses.
func (c *caller) owner(method string) slots.Owner {
	switch {
	case c.local:
		return slots.Owner{Rank: slots.Cluster}
	case !c.has(administrator):
		return slots.Owner{Name: c.user.Key()}
	case method == adminv1.StandbyService_Replicate_FullMethodName:
		return slots.Owner{Name: c.user.Key(), Rank: slots.Cluster}
	}
	return slots.Owner{Name: c.user.Key(), Rank: slots.Operator}
}
