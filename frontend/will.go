package frontend

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
)

// Outlast runs f on a goroutine that may outlast the connection. Server.Shutdown closes stopping
// and waits for f. Only the reader may call it.
func (c *Conn) Outlast(f func(stopping <-chan struct{})) {
	c.srv.running.Go(func() { c.Guard(func() { f(c.srv.stopped) }) })
}

// PublishWill is Server.Publish in the name of a client whose connection has ended. It ignores
// alarms, because the message is in memory already and cannot be sent again. If ctx ends while the
// message is on its way, overdue says how much longer to wait for the confirm.
func (c *Conn) PublishWill(ctx context.Context, m Message, overdue func() context.Context) error {
	return c.srv.publishWill(&directCall{ctx: ctx, exempt: true, overdue: overdue}, c.Cluster, c.user, c.VHost, m)
}

// PublishWill is Conn.PublishWill for a client of a node that is lost.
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
