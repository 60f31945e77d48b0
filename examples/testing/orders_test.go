// A test with a broker of its own. Run it with: go mod tidy && go test
package orders

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/brokertest"
)

func TestOrderSurvivesRestart(t *testing.T) {
	t.Parallel()
	broker := brokertest.Start(t, brokertest.WithDefinitions("definitions.json"))

	order := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("shoes")}
	confirm, err := connect(t, broker.URL()).PublishWithDeferredConfirm("", "orders", false, false, order)
	if err != nil || !confirm.Wait() {
		t.Fatalf("the order was not confirmed: %v", err)
	}

	broker.Restart()

	got, _, err := connect(t, broker.URL()).Get("orders", true)
	if err != nil || string(got.Body) != "shoes" {
		t.Fatalf("got %q, %v; want shoes", got.Body, err)
	}
}

// connect returns a channel in confirm mode.
func connect(t *testing.T, url string) *amqp.Channel {
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ch
}
