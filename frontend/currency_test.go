package frontend

import (
	"context"
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// outdatedRoutes is a node whose rights are current, and whose routes never become so.
type outdatedRoutes struct{}

func (outdatedRoutes) Current() bool                     { return false }
func (outdatedRoutes) AwaitRights(<-chan struct{}) error { return nil }
func (outdatedRoutes) AwaitRoutes(<-chan struct{}) error { return errors.New("withdrawn") }

// TestNoConfirmBeforeRoutes checks that the push before the wait for routes does not confirm the
// message that waits.
func TestNoConfirmBeforeRoutes(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{Currency: outdatedRoutes{}})
	conn, err := amqp.Dial("amqp://guest:guest@" + s.Addr + "/")
	check(err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(err)
	check(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("amq.direct", "key", false, false, amqp.Publishing{})
	check(err)
	if confirm.Wait() {
		t.Error("a message is confirmed that was never routed")
	}
}

// stuckRoutes is a node whose wait for routes ends only with the connection.
type stuckRoutes struct {
	outdatedRoutes
	waiting chan struct{}
}

func (r stuckRoutes) AwaitRoutes(cancel <-chan struct{}) error {
	close(r.waiting)
	<-cancel
	return context.Canceled
}

func TestAbortDuringWaitForRoutes(t *testing.T) {
	t.Parallel()
	routes := stuckRoutes{waiting: make(chan struct{})}
	s := startServer(t, Options{Currency: routes})
	conn, err := amqp.Dial("amqp://guest:guest@" + s.Addr + "/")
	check(err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(err)
	check(ch.Publish("amq.direct", "key", false, false, amqp.Publishing{}))
	<-routes.waiting
	testwait.Until(t, "the end of the connection", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			c.abort()
		}
		return len(s.conns) == 0
	})
	testlog.Check(t, s.logs.String())
}
