package frontend

import (
	"context"
	"errors"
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
// message is on its way, overdue says how much longer to wait for the confirm. If a quota holds it
// back, held says how long it may wait before it passes anyway.
func (c *Conn) PublishWill(ctx context.Context, m Message, held, overdue func() context.Context) error {
	return c.srv.publishWill(&directCall{ctx: ctx, exempt: true, held: held, overdue: overdue}, c.Cluster, c.user, c.VHost, m)
}

// PublishWill is Conn.PublishWill for a client of a node that is lost. It passes the quotas, as the
// held messages of a node that stops do.
func (s *Server) PublishWill(ctx context.Context, access *cluster.Access, user *auth.Identity, vhost string, m Message) error {
	return s.publishWill(&directCall{ctx: ctx, exempt: true}, access, user, vhost, m)
}

func (s *Server) publishWill(call *directCall, access *cluster.Access, user *auth.Identity, vhost string, m Message) error {
	r := s.publish(call, access, user, vhost, m)[0]
	if r.Err == nil && !r.Confirmed {
		return errors.New("a queue has not accepted the message")
	}
	return r.Err
}

// admitWill waits until the will in k has passed the quotas, or can wait no longer.
func (h *publishBuffer) admitWill(k *parcel) {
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
	h.pileUp(obstacle{wills: true}, weight)
	defer h.pileUp(obstacle{wills: true}, -weight)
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

// RefusesWill returns why a new connection may not have a will, or "". Wills are never dropped, so only
// this bounds them. A client that resumes a session may be the one to make room, and adds no waiting will
// to its earlier one.
func (c *Conn) RefusesWill(resumes bool) string {
	if p, _ := c.srv.piles.get(c.VHost, obstacle{wills: true}); !resumes && p.weight > c.opts.Budget.Share(budget.Held) {
		return "too many wills of the vhost wait for a quota"
	}
	return c.Access.Quotas().Overdraw(0)
}
