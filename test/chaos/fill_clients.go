//go:build linux

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// The queues of [Fill] are named after a role and the type with which they are declared.
var (
	fillTypes = []string{"classic", "quorum"}
	// fillRoles are published to. The last three pass their messages on to another queue.
	fillRoles = []string{"kept", "purged", "shifted", "aging", "rejected", "delayed"}
	// fillTargets are drained. Dead letters go to a queue of either type.
	fillTargets = []string{"expired", "refused", "delayed", "kept", "purged", "shifted", "rejected"}
)

// fillStream only takes space, until retention frees it.
const fillStream = "stream"

// fillBody returns the body of a message. It is large, so that a disk fills with little work.
func fillBody(id string) []byte { return bytes.Repeat([]byte(id), 384<<10/len(id)) }

func oneOf[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// withChannel calls use with a channel in confirm mode. Its connection ends with ctx, and not
// because it is blocked.
func (n *node) withChannel(ctx context.Context, use func(*amqp.Channel) error) error {
	raw, err := net.DialTimeout("tcp", n.amqp, dialTimeout)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+n.amqp, amqp.Config{Heartbeat: time.Minute, Dial: func(_, _ string) (net.Conn, error) { return raw, nil }})
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return err
	}
	return use(ch)
}

// declare declares the queues through all nodes in turn, so that each leads some.
func (f *filling) declare(ctx context.Context) error {
	queues := map[string]amqp.Table{fillStream: {"x-queue-type": "stream", "x-max-age": "10s"}}
	for i, kind := range fillTypes {
		for _, role := range fillTargets {
			queues[role+"-"+kind] = amqp.Table{"x-queue-type": kind}
		}
		queues["aging-"+kind] = amqp.Table{"x-queue-type": kind, "x-message-ttl": int32(3000), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "expired-" + fillTypes[1-i]}
		queues["rejected-"+kind] = amqp.Table{"x-queue-type": kind, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "refused-" + kind}
	}
	f.stable = sorted(queues)
	for i, name := range f.stable {
		declare := func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, queues[name])
			if kind, ok := strings.CutPrefix(name, "delayed-"); ok && err == nil {
				args := amqp.Table{"x-delayed-type": "direct", "x-queue-type": kind}
				return errors.Join(ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, args), ch.QueueBind(name, name, name, false, nil))
			}
			return err
		}
		if err := retry(ctx, func() error { return f.nodes[i%Nodes].withChannel(ctx, declare) }); err != nil {
			return fmt.Errorf("declaring %s: %w", name, err)
		}
	}
	return nil
}

var errNack = errors.New("the message was nacked")

// publish publishes one message, and waits for its confirm.
func (f *filling) publish(ch *amqp.Channel, route string) error {
	id, exchange := f.ledger.send(route), ""
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, Body: fillBody(id)}
	if strings.HasPrefix(route, "delayed") {
		exchange, m.Headers = route, amqp.Table{"x-delay": int32(3000)}
	}
	confirm, err := ch.PublishWithDeferredConfirm(exchange, route, false, false, m)
	if err != nil {
		return err
	}
	if !confirm.Wait() {
		return errNack
	}
	if f.count("confirmed", nil); route != fillStream {
		f.ledger.confirm(id)
	}
	return nil
}

// fillRoutes returns where a round publishes. Two routes take most of its load.
func fillRoutes(rng *rand.Rand) []string {
	var routes []string
	for _, role := range fillRoles {
		for _, kind := range fillTypes {
			routes = append(routes, role+"-"+kind)
		}
	}
	a, b := oneOf(rng, routes), oneOf(rng, routes)
	for range len(routes) {
		routes = append(routes, a, b)
	}
	return append(routes, fillStream, fillStream)
}

// operate purges, moves or converts a queue, or has a consumer reject messages. The broker may
// refuse any of that.
func (f *filling) operate(ctx context.Context, rng *rand.Rand) {
	n, kind := oneOf(rng, f.nodes), oneOf(rng, fillTypes)
	ask := func(what string, request func(*grpc.ClientConn) (any, error)) error {
		err := n.ask(func(conn *grpc.ClientConn) error { _, err := request(conn); return err })
		f.count(what, err)
		return err
	}
	switch rng.IntN(5) {
	case 0:
		_ = f.ledger.purge("purged-"+kind, func() error {
			return ask("purges", func(conn *grpc.ClientConn) (any, error) {
				return adminv1.NewQueueServiceClient(conn).PurgeQueue(ctx, &adminv1.PurgeQueueRequest{Vhost: "/", Name: "purged-" + kind})
			})
		})
	case 1:
		name, to := oneOf(rng, []string{"kept-", "expired-"})+kind, oneOf(rng, f.nodes).name()
		_ = ask("moves", func(conn *grpc.ClientConn) (any, error) {
			if kind == "quorum" {
				return adminv1.NewMemberServiceClient(conn).TransferLeadership(ctx, &adminv1.TransferLeadershipRequest{Vhost: "/", Name: name, Node: to})
			}
			return adminv1.NewQueueServiceClient(conn).MoveQueue(ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: to})
		})
	case 2:
		_ = ask("conversions", func(conn *grpc.ClientConn) (any, error) {
			return adminv1.NewQueueServiceClient(conn).ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "shifted-" + kind, Type: oneOf(rng, fillTypes)})
		})
	default:
		f.count("rejections", n.withChannel(ctx, func(ch *amqp.Channel) error {
			return getSome(ch, "rejected-"+kind, func(d *amqp.Delivery) error { return d.Reject(false) })
		}))
	}
}

// redrive sends some rejected messages back. During an alarm it may wait, as publishers do.
func (f *filling) redrive(ctx context.Context, rng *rand.Rand) {
	kind := oneOf(rng, fillTypes)
	f.count("redrives", oneOf(rng, f.nodes).ask(func(conn *grpc.ClientConn) error {
		steps, err := adminv1.NewQueueServiceClient(conn).RedriveMessages(ctx, &adminv1.RedriveMessagesRequest{Vhost: "/", Name: "refused-" + kind, Count: 4})
		for err == nil {
			_, err = steps.Recv()
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}))
}

// getSome passes a queue's first messages to settle.
func getSome(ch *amqp.Channel, queue string, settle func(*amqp.Delivery) error) error {
	for range 64 {
		d, ok, err := ch.Get(queue, false)
		if ok {
			err = settle(&d)
		}
		if !ok || err != nil {
			return err
		}
	}
	return nil
}

// takeSome acknowledges the first messages of all queues, and reports whether there were any.
func (f *filling) takeSome(ch *amqp.Channel) (took bool, err error) {
	for _, role := range fillTargets {
		for _, kind := range fillTypes {
			queue := role + "-" + kind
			if err := getSome(ch, queue, func(d *amqp.Delivery) error {
				took = true
				f.ledger.take(d.MessageId, queue, d.MessageId != "" && bytes.Equal(d.Body, fillBody(d.MessageId)))
				return d.Ack(false)
			}); err != nil {
				return took, fmt.Errorf("draining %s: %w", queue, err)
			}
		}
	}
	return took, nil
}

// expectAlarm returns an error unless some node has a disk alarm, or with want false, none.
func (f *filling) expectAlarm(ctx context.Context, want bool) error {
	return f.nodes[0].ask(func(conn *grpc.ClientConn) error {
		s, err := adminv1.NewClusterServiceClient(conn).GetClusterStatus(ctx, &adminv1.GetClusterStatusRequest{})
		if err == nil && slices.ContainsFunc(s.GetAlarms(), func(a *adminv1.Alarm) bool { return a.GetResource() == "disk" }) != want {
			return fmt.Errorf("the alarms are %v", s.GetAlarms())
		}
		return err
	})
}
