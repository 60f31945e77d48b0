package frontend

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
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
