package management

import (
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestBoundsOfRequests(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	r := start(t)
	declare := func(v *adminv1.Value) error {
		_, err := adminv1.NewQueueServiceClient(r.local).DeclareQueue(t.Context(), &adminv1.DeclareQueueRequest{
			Queue: &adminv1.Queue{Vhost: "/", Name: "q", Durable: true, Arguments: map[string]*adminv1.Value{"a": v}}})
		return err
	}
	list := func(n int) *adminv1.Value {
		values := slices.Repeat([]*adminv1.Value{{Kind: &adminv1.Value_IntValue{IntValue: 1}}}, n)
		return &adminv1.Value{Kind: &adminv1.Value_ArrayValue{ArrayValue: &adminv1.Array{Values: values}}}
	}
	long := strings.Repeat("9", wire.MaxTableLen)
	wantCode(t, declare(list(wire.MaxRequestValues)), codes.InvalidArgument, "request")
	wantCode(t, declare(list(wire.MaxValues)), codes.InvalidArgument, "queue.arguments")
	wantCode(t, declare(&adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: long}}), codes.InvalidArgument, "queue.arguments")
	for _, value := range []string{`"` + long + `"`, "[" + strings.Repeat("1,", wire.MaxValues) + "1]"} {
		_, err := adminv1.NewParameterServiceClient(r.local).PutParameter(t.Context(),
			&adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Name: "p", Value: value}})
		wantCode(t, err, codes.InvalidArgument, "value")
	}

	// What can be declared can be restored.
	must(t, declare(list(wire.MaxValues-1)))
	definitions := adminv1.NewDefinitionServiceClient(r.local)
	file, err := definitions.ExportDefinitions(t.Context(), &adminv1.ExportDefinitionsRequest{})
	must(t, err)
	_, err = adminv1.NewQueueServiceClient(r.local).DeleteQueue(t.Context(), &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"})
	must(t, err)
	_, err = definitions.ImportDefinitions(t.Context(), &adminv1.ImportDefinitionsRequest{Definitions: file.GetDefinitions()})
	must(t, err)
}

// TestBoundsInLargeFrames checks that AMQP has the same bounds, and closes only the channel.
func TestBoundsInLargeFrames(t *testing.T) {
	t.Parallel()
	conn, _ := start(t, func(c *config.Config) { c.AMQP.FrameMax = 2 << 20 }).amqp()
	wide := amqp.Table{"a": amqp.Table{"b": make([]any, wire.MaxValues-1)}}
	long := amqp.Table{"a": strings.Repeat("x", wire.MaxTableLen)}
	for name, send := range map[string]func(*amqp.Channel) error{
		"values":  func(ch *amqp.Channel) error { return ch.ExchangeDeclare("x", "direct", true, false, false, true, wide) },
		"bytes":   func(ch *amqp.Channel) error { return ch.ExchangeBind("amq.direct", "", "amq.topic", true, long) },
		"headers": func(ch *amqp.Channel) error { return ch.Publish("", "q", false, false, amqp.Publishing{Headers: wide}) },
	} {
		ch, err := conn.Channel()
		must(t, err)
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		must(t, send(ch))
		if ch.Qos(1, 0, false) == nil {
			t.Errorf("%s: accepted", name)
		} else if e := <-closed; e == nil || e.Code != 406 || !strings.Contains(e.Reason, "want at most") {
			t.Errorf("%s: got %v, want 406 with the bound", name, e)
		}
	}
}
