package failover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// setUp is what an application declares, and repeats on each new connection.
type setUp struct {
	durable, autoDelete, exclusive, serverNamed bool // of the queue
	arguments                                   amqp.Table
	elsewhere                                   bool // the queue is not on the client's first node
	exchanges                                   int  // auto-delete ones between amq.direct and the queue
	exclusiveConsumer                           bool
}

var setUps = map[string]setUp{
	"own classic queue":             {durable: true},
	"exclusive consumer":            {durable: true, elsewhere: true, exclusiveConsumer: true},
	"exclusive consumer, own queue": {durable: true, exclusiveConsumer: true},
	"exclusive consumer, quorum": {durable: true, elsewhere: true, exclusiveConsumer: true,
		arguments: amqp.Table{"x-queue-type": "quorum"}},
	"exclusive consumer, auto-delete":     {autoDelete: true, elsewhere: true, exclusiveConsumer: true, exchanges: 1},
	"exclusive consumer, own auto-delete": {autoDelete: true, exclusiveConsumer: true, exchanges: 1},
	"single active consumer":              {durable: true, elsewhere: true, arguments: singleActive},
	"single active consumer, quorum": {durable: true, elsewhere: true,
		arguments: amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true}},
	"exclusive queue":           {exclusive: true, exchanges: 1},
	"chained exchanges":         {exclusive: true, exchanges: 2},
	"auto-delete queue":         {autoDelete: true, exchanges: 1},
	"durable auto-delete queue": {durable: true, autoDelete: true, exchanges: 1},
	"expiring queue":            {arguments: amqp.Table{"x-expires": 3000}, exchanges: 1},
	"transient queue":           {exchanges: 1},
	"server-named queue":        {serverNamed: true, exclusive: true, exchanges: 1},
}

// declare makes the way from amq.direct to the queue, and returns the queue's name. The bindings
// between exchanges come first, so that they are lost if an exchange is.
func (s setUp) declare(ch *amqp.Channel, name string) (queue string, err error) {
	source := "amq.direct"
	for i := range s.exchanges {
		exchange := fmt.Sprint(name, i)
		if err := ch.ExchangeDeclare(exchange, "direct", false, true, false, false, nil); err != nil {
			return "", err
		}
		if err := ch.ExchangeBind(exchange, name, source, false, nil); err != nil {
			return "", err
		}
		source = exchange
	}
	if !s.serverNamed {
		queue = name
	}
	q, err := ch.QueueDeclare(queue, s.durable, s.autoDelete, s.exclusive, false, s.arguments)
	if err != nil {
		return "", err
	}
	// A busy client, or one with a long set-up, gives a pending deletion time to happen.
	time.Sleep(2 * time.Second)
	return q.Name, ch.QueueBind(q.Name, name, source, false, nil)
}

// client is one connection of an application.
type client struct {
	conn       *amqp.Connection
	deliveries <-chan amqp.Delivery
	err        error
}

// connectAll runs all set-ups side by side, on the nodes in turn, and waits for their ends.
func (o outage) connectAll(nodes ...*testcluster.Node) map[string]*client {
	clients := map[string]*client{}
	var running sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(setUps)) {
		s, c := setUps[name], &client{conn: must(o.c.DialAMQP(nodes[i%len(nodes)].URL()))}
		clients[name] = c
		running.Go(func() {
			ch := must(c.conn.Channel())
			var queue string
			if queue, c.err = s.declare(ch, name); c.err == nil {
				c.deliveries, c.err = ch.Consume(queue, "", true, s.exclusiveConsumer, false, false, nil)
			}
		})
	}
	running.Wait()
	return clients
}

// connectToFar gives far the first clients.
func (o outage) connectToFar() map[string]*client {
	for name, s := range setUps {
		if s.elsewhere {
			must(o.channel(o.near).QueueDeclare(name, s.durable, s.autoDelete, false, false, s.arguments))
		}
	}
	clients := o.connectAll(o.far)
	o.allWork(clients)
	return clients
}

func (o outage) allWork(clients map[string]*client) {
	o.Helper()
	ch := o.confirming(o.near)
	for name, c := range clients {
		if c.err != nil {
			o.Errorf("%s: the set-up fails: %v", name, c.err)
			continue
		}
		must(ch.PublishWithDeferredConfirm("amq.direct", name, false, false, amqp.Publishing{Body: []byte("x")})).Wait()
		if got := arrived(c.deliveries); got != "x" {
			o.Errorf("%s: got %q", name, got)
		}
	}
}

func disconnect(clients map[string]*client) {
	for _, c := range clients {
		go c.conn.Close() // a node that is cut off may not answer
	}
}

// A balancer disconnects the clients of a node that is cut off, and they return through the others.
func TestClientReturnsElsewhere(t *testing.T) {
	const s = time.Second
	// The times count from the cut. noticed is when the node learns that its clients have left.
	for name, c := range map[string]struct{ noticed, returns, healed time.Duration }{
		"4 s, which the links outlast":    {2500 * time.Millisecond, 3 * s, 4 * s},
		"5 s":                             {3 * s, 4 * s, 5 * s},
		"8 s, and the clients come later": {6 * s, 11 * s, 8 * s},
		"20 s":                            {6 * s, 11 * s, 20 * s},
		"45 s":                            {6 * s, 11 * s, 45 * s},
		"80 s":                            {6 * s, 11 * s, 80 * s},
		"10 s, also from the balancer":    {25 * s, 15 * s, 10 * s},
		"20 s, also from the balancer":    {40 * s, 15 * s, 20 * s},
		"80 s, also from the balancer":    {110 * s, 15 * s, 80 * s},
	} {
		t.Run(name, func(t *testing.T) {
			if c.healed != 20*s {
				testwait.Long(t)
			}
			withOutage(t, func(o outage) {
				former := o.connectToFar()
				o.c.Isolate(o.far)
				settled := time.After(max(c.noticed, c.healed) + 25*s)
				time.AfterFunc(c.noticed, func() { disconnect(former) })
				time.AfterFunc(c.healed, o.c.Heal)
				time.Sleep(c.returns)
				var clients map[string]*client
				o.takes("the set-ups", 0, max(c.noticed, c.healed)+15*s-c.returns, func() bool {
					clients = o.connectAll(o.near, o.c.Nodes[2])
					return true
				})
				<-settled
				o.allWork(clients)

				disconnect(clients)
				time.Sleep(15 * s)
				for x := range o.near.Broker().State().Exchanges() {
					if x.AutoDelete && x.Name != "transient queue0" { // whose queue stays
						o.Errorf("the exchange %q outlasts its queue", x.Name)
					}
				}
			})
		})
	}
}

func TestClientReturnsAfterACrash(t *testing.T) {
	withOutage(t, func(o outage) {
		o.connectToFar()
		o.far.Kill()
		time.AfterFunc(15*time.Second, func() { o.ok(o.far.Start()) })
		time.Sleep(time.Second)
		o.allWork(o.connectAll(o.near, o.c.Nodes[2]))
	})
}

func code(err error) int {
	refusal, _ := errors.AsType[*amqp.Error](err)
	return cmp.Or(refusal, &amqp.Error{}).Code
}

// rival asks for a queue as its only consumer, and sends the outcome.
func (o outage) rival(n *testcluster.Node, queue string) <-chan client {
	ch, done := o.channel(n), make(chan client, 1)
	go func() {
		var c client
		c.deliveries, c.err = ch.Consume(queue, "", true, true, false, false, nil)
		done <- c
	}()
	return done
}

func (o outage) refused(rival <-chan client) func() bool {
	return func() bool { return code((<-rival).err) == amqp.AccessRefused }
}

// The holder is connected without a balancer, and stays as long as its node lets it.
func TestExclusiveUseHasOneConsumerAtATime(t *testing.T) {
	hold := func(o outage) (*amqp.Channel, <-chan amqp.Delivery) {
		o.durable(o.near, "ledger", "classic")
		ch := o.channel(o.far)
		return ch, must(ch.Consume("ledger", "", false, true, false, false, nil))
	}
	t.Run("the holder returns", func(t *testing.T) {
		withOutage(t, func(o outage) {
			_, deliveries := hold(o)
			o.durable(o.near, "other", "classic")
			o.ok((<-o.rival(o.c.Nodes[2], "other")).err)
			o.takes("a refusal without an outage", 0, time.Second, o.refused(o.rival(o.near, "ledger")))
			o.c.Isolate(o.far)
			time.Sleep(3 * time.Second)
			o.takes("a refusal for a holder that is present", 0, time.Second, o.refused(o.rival(o.near, "other")))
			rival := o.rival(o.c.Nodes[2], "ledger")
			sendTo(o.confirming(o.near), "ledger", "x").Wait()
			time.Sleep(7 * time.Second)
			o.c.Heal()
			o.takes("the refusal of the rival", 0, 30*time.Second, o.refused(rival))
			if got := arrived(deliveries); got != "x" {
				o.Errorf("the holder got %q", got)
			}
		})
	})
	t.Run("the holder stays away", func(t *testing.T) {
		withOutage(t, func(o outage) {
			holder, deliveries := hold(o)
			sendTo(o.confirming(o.near), "ledger", "x").Wait()
			<-deliveries
			o.c.Isolate(o.far)
			time.Sleep(3 * time.Second)
			rival := <-o.rival(o.near, "ledger")
			o.ok(rival.err)
			if !holder.IsClosed() {
				o.Error("the rival has the queue while the holder is connected")
			}
			if got := arrived(rival.deliveries); got != "x" {
				o.Errorf("the rival got %q", got)
			}
		})
	})
	t.Run("the upgrade is not finished", func(t *testing.T) {
		withOutage(t, func(o outage) {
			hold(o)
			o.c.Isolate(o.far)
			time.Sleep(6 * time.Second)
			o.takes("the refusal", 0, time.Second, o.refused(o.rival(o.near, "ledger")))
		}, meta.Release07)
	})
}

// The new owner of the name has a new queue, so no message reaches both.
func TestExclusiveQueueHasOneOwnerAtATime(t *testing.T) {
	withOutage(t, func(o outage) {
		own := func(n *testcluster.Node, name string) (<-chan amqp.Delivery, error) {
			ch := o.channel(n)
			if _, err := ch.QueueDeclare(name, false, false, true, false, nil); err != nil {
				return nil, err
			}
			return autoAck(ch, name), nil
		}
		former, kept := must(own(o.far, "taken")), must(own(o.far, "kept"))
		o.c.Isolate(o.far)
		sendTo(o.channel(o.near), "taken", "a")
		time.Sleep(6 * time.Second)
		next := must(own(o.near, "taken"))
		sendTo(o.channel(o.near), "taken", "b")
		o.c.Heal()
		time.Sleep(10 * time.Second)
		o.takes("the refusal of a rival", 0, 30*time.Second, func() bool {
			_, err := own(o.near, "kept")
			return code(err) == amqp.ResourceLocked
		})
		for _, name := range []string{"taken", "kept"} {
			sendTo(o.confirming(o.far), name, "c").Wait()
		}
		if a, b, c := arrived(former), arrived(next), arrived(kept); a != "cancelled" || b != "bc" || c != "c" {
			o.Errorf("the former owner got %q, the next one %q, and the one that has stayed %q", a, b, c)
		}
	})
}

func TestDurableQueueOutwaitsTheCutOfItsNode(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		home := o.confirming(o.far)
		must(home.QueueDeclare("jobs", true, true, false, false, nil))
		sendTo(home, "jobs", "a").Wait()
		w := o.worker(o.far, "jobs")
		o.c.Isolate(o.far)
		time.Sleep(6 * time.Second)
		o.ok(w.Close())
		o.takes("the refusal", 112*time.Second, 116*time.Second, func() bool {
			_, err := o.channel(o.near).QueueDeclare("jobs", true, true, false, false, nil)
			return code(err) == amqp.NotFound
		})
		o.c.Heal()
		time.Sleep(8 * time.Second)
		if n := o.depth("jobs"); n != 1 {
			o.Errorf("the auto-delete queue has %d messages, want 1", n)
		}
	})
}
