//go:build e2e

package differential

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

const frameMax = 128 << 10

// rawClient speaks AMQP 0-9-1 on one channel. Unlike a library it sends no heartbeats, writes a
// burst at once, and reads only when asked. After a call, inbox therefore has all that the broker
// has sent before the answer.
type rawClient struct {
	net.Conn
	in      *bufio.Reader
	inbox   []job
	written int // bytes
}

// job is a delivery of a numbered message.
type job struct {
	number      int
	queue       string // the consumer tag
	tag         uint64
	redelivered bool
}

// dialRaw connects with a heartbeat interval in seconds, or with none.
func (s *side) dialRaw(heartbeat int) *rawClient {
	c := &rawClient{Conn: s.dial(s.amqp)}
	c.in = bufio.NewReaderSize(c.Conn, 32<<10)
	c.write([]byte(wire.ProtocolHeader))
	expect[*wire.ConnectionStart](c)
	c.write(wire.AppendMethod(nil, 0, wire.PlainLogin("test", "", "guest", "guest")))
	expect[*wire.ConnectionTune](c)
	tune := wire.AppendMethod(nil, 0, &wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: frameMax, Heartbeat: uint16(heartbeat)})
	c.write(wire.AppendMethod(tune, 0, &wire.ConnectionOpen{VirtualHost: s.vhost}))
	expect[*wire.ConnectionOpenOk](c)
	call[*wire.ChannelOpenOk](c, &wire.ChannelOpen{})
	return c
}

func (c *rawClient) write(frames []byte) {
	check(c.SetWriteDeadline(time.Now().Add(patience)))
	c.written += must(c.Write(frames))
}

func (c *rawClient) send(m wire.Method) { c.write(wire.AppendMethod(nil, 1, m)) }

// frame returns the payload of the next frame that is no heartbeat.
func (c *rawClient) frame() []byte {
	for {
		if c.in.Buffered() == 0 {
			check(c.SetReadDeadline(time.Now().Add(patience)))
		}
		kind, _, size := wire.ParseFrameHeader(must(c.in.Peek(wire.FrameHeaderLen)))
		whole := make([]byte, wire.FrameHeaderLen+size+1)
		must(io.ReadFull(c.in, whole))
		if kind != wire.FrameHeartbeat {
			return whole[wire.FrameHeaderLen : len(whole)-1]
		}
	}
}

// read returns the next method. For a message it adds to inbox, and returns nil.
func (c *rawClient) read() wire.Method {
	switch m := must(wire.ParseMethod(c.frame())).(type) {
	case *wire.BasicDeliver:
		c.inbox = append(c.inbox, job{c.content(), m.ConsumerTag, m.DeliveryTag, m.Redelivered})
	case *wire.BasicGetOk:
		c.inbox = append(c.inbox, job{c.content(), "", m.DeliveryTag, m.Redelivered})
	default:
		return m
	}
	return nil
}

// content reads a message, and returns its number.
func (c *rawClient) content() int {
	_, _, size, _, err := wire.ParseContentHeader(c.frame())
	check(err)
	body := c.frame()
	for uint64(len(body)) < size {
		body = append(body, c.frame()...)
	}
	digits, _, _ := bytes.Cut(body[1:], []byte(" "))
	number := must(strconv.Atoi(string(digits)))
	if !bytes.Equal(body, jobBody(number, len(body))) {
		check(fmt.Errorf("job %d is damaged", number))
	}
	return number
}

// expect returns the next method that is no message.
func expect[M wire.Method](c *rawClient) M {
	m := c.read()
	for m == nil {
		m = c.read()
	}
	wanted, ok := m.(M)
	if !ok {
		check(fmt.Errorf("got %T%+v, want %T", m, m, wanted))
	}
	return wanted
}

func call[M wire.Method](c *rawClient, request wire.Method) M {
	c.send(request)
	return expect[M](c)
}

// await reads until inbox has n jobs.
func (c *rawClient) await(n int) {
	for len(c.inbox) < n {
		if m := c.read(); m != nil {
			check(fmt.Errorf("got %T%+v, want a message", m, m))
		}
	}
}

// take removes the next job from inbox.
func (c *rawClient) take() job {
	c.await(1)
	j := c.inbox[0]
	c.inbox = c.inbox[1:]
	return j
}

func (c *rawClient) ack(j job) { c.send(&wire.BasicAck{DeliveryTag: j.tag}) }

// work takes n jobs. It acknowledges each batch, and the rest, with one frame.
func (c *rawClient) work(n, batch int) (done []job) {
	for len(done) < n {
		j := c.take()
		done = append(done, j)
		if len(done)%batch == 0 || len(done) == n {
			c.send(&wire.BasicAck{DeliveryTag: j.tag, Multiple: true})
		}
	}
	return done
}

func (c *rawClient) qos(prefetch int, global bool) {
	call[*wire.BasicQosOk](c, &wire.BasicQos{PrefetchCount: uint16(prefetch), Global: global})
}

func (c *rawClient) consume(q queue) {
	m := &wire.BasicConsume{Queue: q.name, ConsumerTag: q.name}
	if q.kind == "stream" {
		m.Arguments = wire.Table{{Name: "x-stream-offset", Value: wire.String("first")}}
	}
	call[*wire.BasicConsumeOk](c, m)
}

// ready returns the number of messages that wait in a queue.
func (c *rawClient) ready(q queue) int {
	return int(call[*wire.QueueDeclareOk](c, &wire.QueueDeclare{Queue: q.name, Passive: true}).MessageCount)
}

// readAhead fills inbox as a library does, until the queue seems to send no more.
func (c *rawClient) readAhead(q queue) {
	for ready, held := -1, -1; ; {
		now := c.ready(q)
		if now == ready && len(c.inbox) == held {
			return
		}
		ready, held = now, len(c.inbox)
	}
}

// deaths are the ways in which a worker leaves its jobs.
var deaths = []string{"drops its socket", "closes its channel", "closes its connection"}

func (c *rawClient) die(how string) {
	switch how {
	case "closes its channel":
		call[*wire.ChannelCloseOk](c, &wire.ChannelClose{ReplyCode: wire.ReplySuccess})
	case "closes its connection":
		c.write(wire.AppendMethod(nil, 0, &wire.ConnectionClose{ReplyCode: wire.ReplySuccess}))
		expect[*wire.ConnectionCloseOk](c)
	}
	check(c.Close())
}

// leave cancels the consumer first. A channel of RabbitMQ that only closes may drop acknowledgements
// that it has not yet passed to a quorum queue.
func (c *rawClient) leave(q queue) {
	call[*wire.BasicCancelOk](c, &wire.BasicCancel{ConsumerTag: q.name})
	c.die("closes its channel")
}

// jobs describes the messages with the numbers from first to first+count-1.
type jobs struct {
	first, count int
	size         int // of each body in bytes, unless its label is longer
	transient    bool
	priorities   int // the number of priorities that the jobs have in turn
}

func (b jobs) String() string {
	return fmt.Sprintf("%d jobs of %d bytes (transient %t, %d priorities)", b.count, b.size, b.transient, b.priorities)
}

func jobBody(number, size int) []byte {
	body := fmt.Appendf(nil, "<%d load>", number)
	return append(body, bytes.Repeat([]byte{'a' + byte(number%26)}, max(0, size-len(body)))...)
}

// publisher is a rawClient in confirm mode.
type publisher struct {
	*rawClient
	published int
}

func (s *side) dialPublisher() *publisher {
	p := &publisher{rawClient: s.dialRaw(0)}
	call[*wire.ConfirmSelectOk](p.rawClient, &wire.ConfirmSelect{})
	return p
}

// publish sends a burst without a pause, and returns the numbers that the broker has accepted.
func (p *publisher) publish(to target, b jobs) (accepted []int) {
	var frames []byte
	for n := b.first; n < b.first+b.count; n++ {
		body := jobBody(n, b.size)
		properties := wire.Properties{DeliveryMode: either[uint8](b.transient, 1, 2), Priority: uint8(n % max(1, b.priorities)),
			Timestamp: uint64(longAgo.Unix()) + uint64(n)}
		frames = wire.AppendPublish(frames, 1, to.exchange, to.key, false)
		frames = wire.AppendContentHeader(frames, 1, wire.ClassBasic, uint64(len(body)), properties.Append(nil))
		frames = wire.AppendBody(frames, 1, body, frameMax)
	}
	// The confirms are read meanwhile, or both ends could wait for room in the socket.
	written := make(chan error, 1)
	go func() { written <- new(side).try(func(*side) { p.write(frames) }) }()

	answered, oldest := make([]bool, b.count), 0
	for oldest < b.count {
		tag, multiple, ok := p.confirm()
		newest := int(tag) - p.published - 1
		for i := either(multiple, oldest, newest); i <= newest; i++ {
			if ok && !answered[i] {
				accepted = append(accepted, b.first+i)
			}
			answered[i] = true
		}
		for oldest < b.count && answered[oldest] {
			oldest++
		}
	}
	check(<-written)
	p.published += b.count
	slices.Sort(accepted)
	return accepted
}

func (p *publisher) confirm() (tag uint64, multiple, ok bool) {
	m := expect[wire.Method](p.rawClient)
	switch m := m.(type) {
	case *wire.BasicAck:
		return m.DeliveryTag, m.Multiple, true
	case *wire.BasicNack:
		return m.DeliveryTag, m.Multiple, false
	}
	panic(failure{fmt.Errorf("got %T%+v, want a confirm", m, m)})
}

func numbers(list []job) (all []int) {
	for _, j := range list {
		all = append(all, j.number)
	}
	return all
}

// runs writes numbers in their order, such as "0-7 9".
func runs(numbers []int) string {
	var parts []string
	for i := 0; i < len(numbers); i++ {
		first := numbers[i]
		for i+1 < len(numbers) && numbers[i+1] == numbers[i]+1 {
			i++
		}
		parts = append(parts, either(numbers[i] == first, fmt.Sprint(first), fmt.Sprint(first, "-", numbers[i])))
	}
	return strings.Join(parts, " ")
}
