//go:build e2e

package differential

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// The scenes in this file compare when a broker ends a connection.

// span bounds the time that a broker has waited. A busy machine moves the bounds apart, but leaves
// both true.
type span struct {
	// atLeast counts only looks after which the broker has answered a request, and so has run.
	atLeast time.Duration
	// atMost lasts from before the broker could start its timer until after the end was seen.
	atMost time.Duration
}

const (
	look      = 250 * time.Millisecond
	mostLooks = 80
	// coarse is the error of a broker's clock.
	coarse = 25 * time.Millisecond
)

// watch measures a wait that has begun after since. ended waits for up to one look. The witness is
// another connection to the broker.
func watch(witness *rawClient, since time.Time, looks int, ended func() bool) (s span) {
	for range looks {
		if ended() {
			s.atMost = time.Since(since)
			return s
		}
		witness.qos(0, false)
		s.atLeast += look
	}
	s.atMost = math.MaxInt64
	return s
}

// timeout adds a step that measures a wait. On an idle machine RabbitMQ ends it after at most longest,
// so a measurement beyond that is not held against brokerd.
func (g *generator) timeout(name, text string, longest time.Duration, run func(s *side, witness *rawClient) span) {
	weigh(&g.program, text, func(s *side) span {
		witness := s.dialRaw(0)
		defer witness.Close()
		return run(s, witness)
	}, func(rabbit, brokerd span, differ report) {
		if due := min(rabbit.atMost, longest); brokerd.atMost < due-coarse {
			differ("load "+name+" ends sooner", due.Round(time.Millisecond), brokerd.atMost.Round(time.Millisecond))
		}
		if due := max(rabbit.atMost, longest); brokerd.atLeast-longest/2-2*time.Second > due {
			differ("load "+name+" ends later", due.Round(time.Millisecond), brokerd.atLeast)
		}
	})
}

// hangsUp reads for some time, and reports whether anything but heartbeats has come.
func hangsUp(nc net.Conn, heartbeat string, within time.Duration) bool {
	check(nc.SetReadDeadline(time.Now().Add(within)))
	for b := make([]byte, 1024); ; {
		n, err := nc.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			check(nc.SetDeadline(time.Now().Add(patience)))
			return false
		}
		if err != nil || len(bytes.ReplaceAll(b[:n], []byte(heartbeat), nil)) > 0 {
			return true
		}
	}
}

// talker is a protocol with heartbeats.
type talker struct {
	name      string
	heartbeat string  // what the broker sends while it is idle
	intervals float64 // the longest silence that RabbitMQ allows; 0 if the client has no say
	// open logs in with an interval in seconds. ask sends a request and reads its answer.
	open func(s *side, interval int) (nc net.Conn, ask func())
}

var (
	talker091 = talker{"amqp091", string(wire.AppendHeartbeat(nil)), 3, talk091}
	talkers   = []talker{
		talker091, talker091,
		{"amqp10", "\x00\x00\x00\x08\x02\x00\x00\x00", 0, talk10},
		{"mqtt", "", 2.25, talkMQTT},
		{"stomp", "\n", 3, talkSTOMP},
		{"stream", string(ws.AppendFrame(nil, ws.Heartbeat)), 3, talkStream},
	}
)

func talk091(s *side, interval int) (net.Conn, func()) {
	c := s.dialRaw(interval)
	return c.Conn, func() { c.qos(1, false) }
}

func talk10(s *side, interval int) (net.Conn, func()) {
	c, channel := s.dial10Idle("guest", time.Duration(interval)*time.Second), uint16(0)
	return c.Conn, func() {
		channel++
		c.Out = (&wire10.BeginSession{IncomingWindow: 1, OutgoingWindow: 1}).Append(c.Out, channel)
		must(c.Await(wire10.CodeBegin))
	}
}

func talkMQTT(s *side, interval int) (net.Conn, func()) {
	c := must(testmqtt.Connect(s.dial(s.mqtt), wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, KeepAlive: uint16(interval),
		User: []byte("guest"), Password: []byte("guest")}))
	return c.Conn, func() {
		check(c.Send([]byte{byte(wiremqtt.TypePingreq) << 4, 0}))
		must(c.Expect(wiremqtt.TypePingresp))
	}
}

func talkSTOMP(s *side, interval int) (net.Conn, func()) {
	c := s.dialSTOMP(fmt.Sprintf("|heart-beat:%d000,%[1]d000", interval))
	return c.Conn, func() {
		check(c.Send(teststomp.Frame("BEGIN|transaction:t", "") + teststomp.Frame("ABORT|transaction:t|receipt:r", "")))
		must(c.Expect("RECEIPT"))
	}
}

func talkStream(s *side, interval int) (net.Conn, func()) {
	nc := s.dial(s.stream)
	check(nc.SetDeadline(time.Now().Add(patience)))
	skipTo := func(key ws.Key) {
		for {
			var size uint32
			check(binary.Read(nc, binary.BigEndian, &size))
			frame := make([]byte, size)
			must(io.ReadFull(nc, frame))
			if ws.Key(binary.BigEndian.Uint16(frame)) == key {
				return
			}
		}
	}
	request := func(key ws.Key, fields ...any) {
		must(nc.Write(ws.AppendFrame(nil, key, append([]any{uint32(1)}, fields...)...)))
		skipTo(key | ws.Response)
	}
	request(ws.PeerProperties, map[string]string{})
	request(ws.SASLHandshake)
	request(ws.SASLAuthenticate, "PLAIN", []byte("\x00guest\x00guest"))
	skipTo(ws.Tune)
	must(nc.Write(ws.AppendFrame(nil, ws.Tune|ws.Response, uint32(frameMax), uint32(interval))))
	request(ws.Open, s.vhost)
	return nc, func() { request(ws.QueryOffset, "nobody", "absent") }
}

// fallSilent has a client that sends no heartbeats during its jobs. The last job never ends.
func (g *generator) fallSilent() {
	t, seconds := pick(g, talkers...), 1+g.IntN(2)
	interval := time.Duration(seconds) * time.Second
	pauses := []time.Duration{0}
	for range g.IntN(3) {
		pauses = append(pauses, interval*time.Duration(1+g.IntN(12))/4/time.Duration(len(pauses)))
	}
	longest, looks := time.Duration(t.intervals*float64(interval)), mostLooks
	if t.intervals == 0 { // three of the broker's own intervals, which is too long to wait for
		longest, looks = 3*time.Minute, int(4*interval/look)
	}
	text := fmt.Sprintf("over %s with an interval of %v, send requests after %v, and then nothing", t.name, interval, pauses)
	g.timeout("silence over "+t.name, text, longest, func(s *side, witness *rawClient) span {
		var nc net.Conn
		answered, since := false, time.Now()
		err := new(side).try(func(*side) {
			var ask func()
			nc, ask = t.open(s, seconds)
			for _, pause := range pauses {
				if hangsUp(nc, t.heartbeat, pause) {
					check(io.EOF)
				}
				asked := time.Now()
				ask()
				answered = true
				if time.Since(since) < longest-coarse { // a later request may cross the broker's decision
					since = asked
				}
			}
		})
		if err == nil {
			return watch(witness, since, looks, func() bool { return hangsUp(nc, t.heartbeat, look) })
		}
		if !answered && time.Since(since) < interval { // no timeout
			check(err)
		}
		return span{atMost: time.Since(since)}
	})
}

// stallLogin opens a socket, and sends nothing or the first bytes of a login.
func (g *generator) stallLogin() {
	protocol, begins := pick(g, "amqp", "mqtt", "stomp", "stream"), g.oneIn(2)
	g.timeout("login over "+protocol, fmt.Sprintf("stall a login over %s; begun: %t", protocol, begins), 10*time.Second, func(s *side, witness *rawClient) span {
		since := time.Now()
		nc := s.dial(map[string]string{"amqp": s.amqp, "mqtt": s.mqtt, "stomp": s.stomp, "stream": s.stream}[protocol])
		if begins {
			must(io.WriteString(nc, map[string]string{"amqp": "AMQP", "mqtt": "\x10", "stomp": "CONN", "stream": "\x00"}[protocol]))
		}
		return watch(witness, since, mostLooks, func() bool { return hangsUp(nc, "", look) })
	})
}

// stopReading has a worker that sends heartbeats, but leaves its deliveries in the socket.
func (g *generator) stopReading() {
	const limit = 30 * time.Second
	q, b := g.newQueue(g.queueKind(), object{}), jobs{count: 64, size: 256 << 10} // more than a socket takes
	g.burst(target{key: q.name}, b)
	g.timeout("client that reads nothing", "consume, and read nothing", limit, func(s *side, witness *rawClient) span {
		c, since := s.dialRaw(10), time.Now()
		check(c.Conn.(*net.TCPConn).SetReadBuffer(4096))
		c.consume(q)
		return watch(witness, since, int(2*limit/look), func() bool {
			time.Sleep(look)                          // a read would end the stall
			_, _ = c.Write(wire.AppendHeartbeat(nil)) // fails once the broker has closed the socket
			return call[*wire.QueueDeclareOk](witness, &wire.QueueDeclare{Queue: q.name, Passive: true}).ConsumerCount == 0
		})
	})
	g.expect(q, b.count)
}
