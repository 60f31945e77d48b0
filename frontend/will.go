package frontend

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/budget"
)

// Outlast runs f on a goroutine that may outlast the connection. Server.Shutdown closes stopping
// and waits for f. Only the reader may call it.
func (c *Conn) Outlast(f func(stopping <-chan struct{})) {
	c.srv.running.Go(func() { c.Guard(func() { f(c.srv.stopped) }) })
}

// PublishWill is Server.Publish in the name of a client whose connection has ended. It ignores
// alarms, because the message is in memory already and cannot be sent again. If ctx ends while the
// message is on its way, overdue says how much longer to wait for the confirm. If a quota or a
// full disk holds it back, held says how long it can wait and still precede the client's next messages.
func (c *Conn) PublishWill(ctx context.Context, m Message, held, overdue func() context.Context) error {
	call := &directCall{ctx: ctx, exempt: true, held: sync.OnceValue(held), overdue: sync.OnceValue(overdue)}
	return c.srv.publishWill(call, c.Cluster, c.user, c.VHost, m)
}

// PublishWill is Conn.PublishWill for a client of a node that is lost. It passes the quotas, as the
// held messages of a node that stops do. It waits for room on the disks until owned ends.
func (s *Server) PublishWill(ctx, owned context.Context, access *cluster.Access, user *auth.Identity, vhost string, m Message) error {
	call := &directCall{ctx: ctx, exempt: true, owned: owned}
	call.overdue = func() context.Context {
		if call.waited { // that has used up the time for the confirm
			return owned
		}
		return ctx
	}
	return s.publishWill(call, access, user, vhost, m)
}

func (s *Server) publishWill(call *directCall, access *cluster.Access, user *auth.Identity, vhost string, m Message) error {
	r := s.publish(call, access, user, vhost, m)[0]
	if r.Err == nil && !r.Confirmed {
		return errors.New("a queue has not accepted the message")
	}
	return r.Err
}

// admitWill waits until the will in k has passed the quotas, or can wait no longer.
func (h *publishBuffer) admitWill(k *heldPush) {
	c := h.c
	if h.once.held == nil || !upgrade.WillQuota.In(c.Metadata()) {
		return
	}
	admit := func() <-chan struct{} {
		return h.client.Admit(c.Access.Quotas(), &k.Load, func() bool { return false }).Over
	}
	over := admit()
	if over == nil {
		return
	}
	patience, weight := h.once.held(), closedWeight+int(k.Cost[quota.Bytes]+k.Cost[quota.Stored])
	h.addBacklog(bottleneck{wills: true}, weight)
	defer h.addBacklog(bottleneck{wills: true}, -weight)
	for ; over != nil; over = admit() {
		if patience.Err() != nil || c.srv.Refusing() {
			k.Withdraw()
			c.Access.Quotas().Overdraw(k.Cost[quota.Stored])
			return
		}
		select {
		case <-over:
		case <-time.After(recheck):
		case <-patience.Done():
		}
	}
}

// smallWill is how many bytes of a will may pass a full disk so that they precede the next messages of
// its client. The client's return writes about as many.
const smallWill = 4 << 10

// sendWill sends each block of a will when the disks have room for it, or when it can wait no longer.
func (h *publishBuffer) sendWill(blocks []heldBlock) {
	call, size := h.once, int64(0)
	for _, b := range blocks {
		size += b.demand().Bytes
	}
	// Subscribers whose messages need no disk do not wait for the others.
	slices.SortStableFunc(blocks, func(a, b heldBlock) int { return cmp.Compare(a.demand().Bytes, b.demand().Bytes) })
	for i, b := range blocks {
		if h.sendWhenRoom(b, noWait, nil) {
			continue
		}
		call.waited = true
		h.addBacklog(bottleneck{wills: true}, closedWeight+int(size))
		sent := h.awaitWillRoom(b, size <= smallWill)
		h.addBacklog(bottleneck{wills: true}, -closedWeight-int(size))
		if !sent {
			h.refuse(blocks[i:]...)
			return
		}
	}
}

// awaitWillRoom sends a block of a will for which the disks had no room. It returns false if the will is
// left to another node.
func (h *publishBuffer) awaitWillRoom(b heldBlock, small bool) bool {
	call := h.once
	switch {
	case call.owned != nil:
		return h.sendWhenRoom(b, call.owned.Done(), nil)
	case h.sendWhenRoom(b, call.held().Done(), nil):
	case !small && h.sendWhenRoom(b, call.overdue().Done(), nil):
	default:
		h.send(b)
	}
	return true
}

// RefusesWill returns why a new connection may not have a will, or "". Wills are never dropped, so only
// this bounds them. A client that resumes a session may be the one to make room, and adds no waiting will
// to its earlier one.
func (c *Conn) RefusesWill(resumes bool) string {
	if p, _ := c.srv.heldBacklogs.get(c.VHost, bottleneck{wills: true}); !resumes && p.weight > c.opts.Budget.Share(budget.Held) {
		return "too many wills of the vhost wait for a quota or for disk space"
	}
	return c.Access.Quotas().Overdraw(0)
}
