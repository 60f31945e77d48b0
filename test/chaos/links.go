//go:build linux

package chaos

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
)

// linkDefinitions lead from the exchange in vhost up to each of linkedQueues in vhost down. NODES
// stands for the URIs of vhost up at all nodes.
const linkDefinitions = `{
"vhosts": [{"name": "up", "default_queue_type": "quorum"}, {"name": "down", "default_queue_type": "quorum"}],
"permissions": [
  {"user": "guest", "vhost": "up", "configure": ".*", "write": ".*", "read": ".*"},
  {"user": "guest", "vhost": "down", "configure": ".*", "write": ".*", "read": ".*"}],
"queues": [{"vhost": "down", "name": "federation", "durable": true, "arguments": {"x-queue-type": "quorum"}}],
"exchanges": [
  {"vhost": "up", "name": "linked", "type": "fanout", "durable": true},
  {"vhost": "down", "name": "linked", "type": "fanout", "durable": true}],
"bindings": [{"vhost": "down", "source": "linked", "destination": "federation", "destination_type": "queue", "routing_key": ""}],
"policies": [
  {"vhost": "down", "name": "linked", "pattern": "^linked$", "apply-to": "exchanges", "definition": {"federation-upstream": "up"}}],
"parameters": [
  {"vhost": "down", "component": "federation-upstream", "name": "up", "value": {"uri": NODES, "queue-type": "quorum", "reconnect-delay": 1}},
  {"vhost": "down", "component": "shovel", "name": "local", "value": {"src-uri": "amqp:///up", "src-exchange": "linked",
    "src-exchange-queue": "local", "dest-uri": "amqp:///down", "dest-queue": "local-shovel"}},
  {"vhost": "down", "component": "shovel", "name": "remote", "value": {"src-uri": NODES, "src-exchange": "linked",
    "src-exchange-queue": "remote", "dest-uri": "amqp:///down", "dest-queue": "remote-shovel"}}]}`

var linkedQueues = []string{"local-shovel", "remote-shovel", "federation"}

// linkTime bounds how long the links take to catch up, their longest backoff included.
const linkTime = 90 * time.Second

// linkClient sends numbered messages across two shovels and a federation link, and reads them when
// the faults are over. One goroutine at a time uses it.
type linkClient struct {
	nodes     []*node
	sent      int
	confirmed map[int]bool
}

func (l *linkClient) session(node int, vhost string) *session {
	return &session{node: l.nodes[node%Nodes], vhost: vhost}
}

// prepare defines the links and waits until each carries messages.
func (l *linkClient) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	var uris []string
	for _, n := range l.nodes {
		uris = append(uris, strconv.Quote("amqp://"+n.amqp+"/up?heartbeat=2&connection_timeout=3000"))
	}
	definitions := strings.ReplaceAll(linkDefinitions, "NODES", "["+strings.Join(uris, ",")+"]")
	up, down := l.session(0, "up"), l.session(0, "down")
	defer up.finish()
	defer down.finish()
	l.confirmed = make(map[int]bool)
	defer clear(l.confirmed) // the first messages precede the links' bindings
	return until(ctx, func() (Outcome, error) {
		err := l.nodes[0].ask(func(conn *grpc.ClientConn) error {
			_, err := adminv1.NewDefinitionServiceClient(conn).ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{Definitions: []byte(definitions)})
			return err
		})
		if err != nil || !l.burst(up) {
			return Fail, err
		}
		for _, name := range linkedQueues {
			ch, err := down.channel()
			if err != nil {
				return Fail, err
			}
			if q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil); q.Messages == 0 {
				return Fail, fmt.Errorf("no message has reached %s: %v", name, err)
			}
		}
		return OK, nil
	})
}

// publish sends bursts until ctx ends, and goes to the next node after each failure.
func (l *linkClient) publish(ctx context.Context) {
	for node := 0; pause(ctx, retryPause); node++ {
		s := l.session(node, "up")
		for ok := true; ok; {
			ok = l.burst(s) && pause(ctx, publishPause)
		}
		s.finish()
	}
}

// burst waits for its confirms, so confirmed messages are in the order of their numbers.
func (l *linkClient) burst(s *session) bool {
	defer s.limitWait()()
	ch, err := s.channel()
	if err != nil || ch.Confirm(false) != nil {
		return false
	}
	confirms := make(map[int]*amqp.DeferredConfirmation)
	for range publishBurst {
		l.sent++
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, l.sent)}
		if confirms[l.sent], err = ch.PublishWithDeferredConfirm("linked", "", false, false, m); err != nil {
			return false
		}
	}
	for number, c := range confirms {
		if c.Wait() {
			l.confirmed[number] = true
		}
	}
	return l.confirmed[l.sent]
}

// checkLinks reads what each link has carried.
func (r *round) checkLinks(ctx context.Context) error {
	l := r.links
	if l == nil {
		return nil
	}
	for _, name := range linkedQueues {
		arrivals, err := l.read(ctx, name)
		if err == nil {
			err = checkArrivals(l.confirmed, arrivals)
		}
		if err != nil {
			r.broken = append(r.broken, contract.Violation{Rule: "link", Detail: name + ": " + err.Error()})
		}
		r.opts.Log(fmt.Sprintf("%s: %d confirmed messages have arrived %d times", name, len(l.confirmed), len(arrivals)))
	}
	return ctx.Err()
}

// read returns the copies of confirmed messages, once each has come or linkTime is over.
func (l *linkClient) read(ctx context.Context, queue string) (arrivals []arrival, err error) {
	ctx, cancel := context.WithTimeout(ctx, linkTime)
	defer cancel()
	s := l.session(0, "down")
	defer s.finish()
	ch, err := s.channel()
	if err != nil {
		return nil, err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	seen := make(map[int]bool)
	for d := range deliveries {
		if number, _ := strconv.Atoi(string(d.Body)); l.confirmed[number] {
			arrivals, seen[number] = append(arrivals, arrival{number, d.Redelivered || markedByLink(d.Headers)}), true
		}
		if err = d.Ack(false); err != nil || len(seen) == len(l.confirmed) {
			break
		}
	}
	return arrivals, err
}

func markedByLink(headers amqp.Table) bool {
	if trail, _ := headers["x-received-from"].([]any); len(trail) > 0 {
		hop, _ := trail[0].(amqp.Table)
		return hop["redelivered"] == true
	}
	return headers["x-shovel-redelivered"] == true
}

// arrival is one copy of a message behind a link.
type arrival struct {
	number int
	marked bool // as a possible repeat
}

// checkArrivals wants every confirmed message, and the unmarked copies in order. An unmarked copy
// may come late if a marked one exists: a node that was paused or cut off still sends what it held.
func checkArrivals(confirmed map[int]bool, arrivals []arrival) error {
	marked, unmarked, last := make(map[int]bool), make(map[int]bool), 0
	for _, a := range arrivals {
		marked[a.number] = marked[a.number] || a.marked
	}
	for _, a := range arrivals {
		switch {
		case a.marked:
			continue
		case unmarked[a.number]:
			return fmt.Errorf("message %d has come twice without a mark", a.number)
		case marked[a.number]:
		case a.number < last:
			return fmt.Errorf("message %d has come after %d without a mark", a.number, last)
		default:
			last = a.number
		}
		unmarked[a.number] = true
	}
	for number := range confirmed {
		if !marked[number] && !unmarked[number] {
			return fmt.Errorf("message %d was confirmed and has not come", number)
		}
	}
	return nil
}
