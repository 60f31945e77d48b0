package frontend

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// patterned returns a body that tells its content by its first bytes.
func patterned(seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, 1))
	b := make([]byte, 33_000+r.IntN(250_000))
	for i := 8; i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], seed*0x9E3779B97F4A7C15+uint64(i))
	}
	binary.LittleEndian.PutUint64(b, seed)
	return b
}

func intact(b []byte) bool {
	seed := binary.LittleEndian.Uint64(b)
	for i := 8; i+8 <= len(b); i += 8 {
		if binary.LittleEndian.Uint64(b[i:]) != seed*0x9E3779B97F4A7C15+uint64(i) {
			return false
		}
	}
	return true
}

// TestMemoryOfBodiesIsNotReusedEarly sends large bodies by all ways that keep them for different
// times: to several queues, persistent, requeued, as dead letters, by basic.get, in transactions,
// returned. None may change because its memory went to another one.
func TestMemoryOfBodiesIsNotReusedEarly(t *testing.T) {
	const publishers, each = 3, 60
	s := startServer(t, Options{})
	var conns []*amqp.Connection
	open := func() *amqp.Channel {
		c, err := amqp.Dial("amqp://guest:guest@" + s.Addr)
		check(err)
		conns = append(conns, c)
		ch, err := c.Channel()
		check(err)
		return ch
	}
	admin := open()
	check(admin.ExchangeDeclare("bodies", "fanout", false, false, false, false, nil))
	declare := func(name string, durable bool, args amqp.Table) {
		_, err := admin.QueueDeclare(name, durable, false, false, false, args)
		check(err)
		if name != "bodies.dead" {
			check(admin.QueueBind(name, "", "bodies", false, nil))
		}
	}
	declare("bodies.dead", false, nil)
	declare("bodies.fast", false, nil)
	declare("bodies.durable", true, nil)
	declare("bodies.rejecting", true, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "bodies.dead"})
	defer func() {
		for _, q := range []string{"bodies.dead", "bodies.fast", "bodies.durable", "bodies.rejecting"} {
			_, err := admin.QueueDelete(q, false, false, false)
			check(err)
		}
		check(admin.ExchangeDelete("bodies", false, false))
		for _, c := range conns {
			_ = c.Close()
		}
	}()

	var got sync.WaitGroup
	var damaged atomic.Int64
	look := func(d *amqp.Delivery) {
		if !intact(d.Body) {
			damaged.Add(1)
		}
	}
	receive := func(queue string, autoAck bool, handle func(d *amqp.Delivery) (done bool)) {
		ch := open()
		check(ch.Qos(8, 0, false))
		list, err := ch.Consume(queue, "", autoAck, false, false, false, nil)
		check(err)
		got.Add(publishers * each)
		go func() {
			for d := range list {
				look(&d)
				if handle(&d) {
					got.Done()
				}
			}
		}()
	}
	receive("bodies.fast", true, func(*amqp.Delivery) bool { return true })
	receive("bodies.durable", false, func(d *amqp.Delivery) bool {
		if !d.Redelivered {
			check(d.Nack(false, true))
			return false
		}
		check(d.Ack(false))
		return true
	})
	receive("bodies.rejecting", false, func(d *amqp.Delivery) bool {
		check(d.Reject(false))
		return true
	})

	var sent sync.WaitGroup
	for p := range publishers {
		ch := open()
		returned := ch.NotifyReturn(make(chan amqp.Return, each))
		if p == 0 {
			check(ch.Tx())
		}
		sent.Go(func() {
			for i := range each {
				m := amqp.Publishing{Body: patterned(uint64(p*each + i)), DeliveryMode: uint8(1 + i%2)}
				check(ch.PublishWithContext(t.Context(), "bodies", "", false, false, m))
				if i%10 == 0 {
					check(ch.PublishWithContext(t.Context(), "", "bodies.nowhere", true, false, m))
				}
				if p == 0 && i%4 == 3 {
					check(ch.TxCommit())
				}
			}
			for range each / 10 {
				if r := <-returned; !intact(r.Body) {
					damaged.Add(1)
				}
			}
		})
	}
	sent.Wait()
	got.Wait()
	ch := open()
	for n, deadline := 0, time.Now().Add(30*time.Second); n < publishers*each; {
		d, ok, err := ch.Get("bodies.dead", n%2 == 0)
		check(err)
		if !ok {
			if time.Now().After(deadline) {
				t.Fatalf("%d dead letters have come, want %d", n, publishers*each)
			}
			continue
		}
		look(&d)
		n++
	}
	if n := damaged.Load(); n > 0 {
		t.Errorf("%d bodies have changed on their way", n)
	}
}
