//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestBacklogBeyondMemory stores ten times the memory limit, kills the broker, and takes everything
// out again. The four body sizes share one backlog; with -long each has its own.
func TestBacklogBeyondMemory(t *testing.T) {
	const limit = 128 * mib
	type share struct{ length, limits int }
	backlogs := size([][]share{{{100, 1}, {100 * kib, 3}, {2 * mib, 3}, {20 * mib, 3}}},
		[][]share{{{100, 10}}, {{100 * kib, 10}}, {{2 * mib, 10}}, {{20 * mib, 10}}})
	for _, kind := range []string{"classic", "quorum", "stream", "delayed"} {
		for _, shares := range backlogs {
			t.Run(fmt.Sprint(kind, shares), func(t *testing.T) {
				if !*long {
					t.Parallel()
				}
				b := newBroker(t, "--memory-limit", strconv.Itoa(limit))
				b.set("amqp.max_message_size", "20MiB")
				var piles []pile
				for _, s := range shares {
					piles = append(piles, pile{kind: kind, length: s.length, messages: s.limits*limit/s.length + 1})
				}
				runWithin(b, limit, piles, pile.fill)
				if kind == "delayed" {
					time.Sleep(pileDelay()) // the hardest case: all are due at once
				}
				runWithin(b, limit, piles, pile.drain)
			})
		}
	}
}

// runWithin starts the broker, does the work for each pile, and kills the broker once it has no
// alarm. The limit is a soft one for the Go runtime, so garbage may exceed it for a moment.
func runWithin(b *broker, limit int64, piles []pile, work func(pile, *broker)) {
	t, from, peak := b.t, b.logSize(), int64(0)
	b.start()
	stop := sample(t, 10*time.Millisecond, func() { peak = max(peak, b.memory().anon) })
	for _, p := range piles {
		work(p, b)
		t.Logf("bodies of %d bytes: %s; processor time %s", p.length, b.memory(), b.cpu())
	}
	alarms := func() int { return strings.Count(b.log(from), "resource alarm:") }
	testwait.Until(t, "the alarm is over", func() bool { return alarms() == strings.Count(b.log(from), "resource alarm over") })
	stop()
	t.Logf("at most %d MiB without files, %d alarms", peak/mib, alarms())
	if peak > 2*limit && !*race {
		t.Errorf("%d MiB were in use under a limit of %d MiB", peak/mib, limit/mib)
	}
	b.kill()
}

// pile is the backlog of one queue. It uses a raw client, because a library would take most of the
// test's time.
type pile struct {
	kind             string // a queue type, or "delayed"
	length, messages int
}

// pileDelay is long enough with -long for messages to move between the levels of the timing wheel.
func pileDelay() time.Duration { return size(5*time.Second, time.Minute) }

func (p pile) name() string { return strconv.Itoa(p.length) }

// window is the number of messages that the client sends or receives between two answers.
func (p pile) window() int { return min(10_000, 4*mib/p.length+1) }

// stamp writes n into each page of body.
func (pile) stamp(body []byte, n int) []byte {
	for i := 0; i+8 <= len(body); i += 4 * kib {
		binary.BigEndian.PutUint64(body[i:], uint64(n)<<32|uint64(i))
	}
	return body
}

// declare returns the exchange and the encoded properties for the pile's messages.
func (p pile) declare(b *broker) (exchange string, properties []byte) {
	ch, props := b.channel(), wire.Properties{Flags: wire.FlagDeliveryMode, DeliveryMode: amqp.Persistent}
	var err error
	if p.kind == "delayed" {
		exchange, props.Flags = "later", props.Flags|wire.FlagHeaders
		props.Headers = wire.Table{{Name: "x-delay", Value: wire.Int64(pileDelay().Milliseconds())}}
		if err = ch.ExchangeDeclare(exchange, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}); err == nil {
			err = ch.QueueBind(declare(b.t, ch, p.name()).Name, p.name(), exchange, false, nil)
		}
	} else {
		_, err = ch.QueueDeclare(p.name(), true, false, false, false, amqp.Table{"x-queue-type": p.kind})
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return exchange, props.Append(nil)
}

func (p pile) fill(b *broker) {
	exchange, properties := p.declare(b)
	head := wire.AppendContentHeader(wire.AppendPublish(nil, 1, exchange, p.name(), true), 1, wire.ClassBasic, uint64(p.length), properties)
	r := openRawChannel(b.t, b)
	r.send(1, &wire.ConfirmSelect{})
	r.expect(wire.KeyConfirmSelectOk)
	var frames []byte
	body := make([]byte, p.length)
	for sent, confirmed := 0, 0; confirmed < p.messages; {
		if sent == p.messages || sent-confirmed > p.window() {
			confirmed = int(r.expect(wire.KeyBasicAck).(*wire.BasicAck).DeliveryTag)
			continue
		}
		for end := min(sent+p.window(), p.messages); sent < end; sent++ {
			frames = wire.AppendBody(append(frames, head...), 1, p.stamp(body, sent), 128*kib)
		}
		r.write(frames)
		frames = frames[:0]
	}
}

func (p pile) drain(b *broker) {
	r := openRawChannel(b.t, b)
	r.send(1, &wire.BasicQos{PrefetchCount: uint16(4 * p.window())})
	r.expect(wire.KeyBasicQosOk)
	consume := &wire.BasicConsume{Queue: p.name()}
	if p.kind == "stream" {
		consume.Arguments = wire.Table{{Name: "x-stream-offset", Value: wire.String("first")}}
	}
	r.send(1, consume)
	r.expect(wire.KeyBasicConsumeOk)
	frames, body := bufio.NewScanner(r.reader), make([]byte, p.length)
	frames.Buffer(make([]byte, mib), mib)
	frames.Split(func(data []byte, _ bool) (int, []byte, error) {
		if _, n, err := wire.ParseFrame(data, 0); n > 0 || err != nil {
			return n, data[:n], err
		}
		return 0, nil, r.conn.SetReadDeadline(time.Now().Add(patience))
	})
	for n := range p.messages {
		for rest, ok := p.stamp(body, n), true; len(rest) > 0; {
			if !frames.Scan() {
				b.t.Fatalf("message %d of %d bytes does not come: %v", n, p.length, frames.Err())
			}
			if f := frames.Bytes(); f[0] == wire.FrameBody {
				if rest, ok = bytes.CutPrefix(rest, f[wire.FrameHeaderLen:len(f)-1]); !ok {
					b.t.Fatalf("message %d of %d bytes has the frame %.16x...", n, p.length, f)
				}
			}
		}
		if n%p.window() == 0 || n == p.messages-1 {
			r.send(1, &wire.BasicAck{DeliveryTag: uint64(n + 1), Multiple: true})
		}
	}
}
