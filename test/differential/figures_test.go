//go:build e2e

package differential

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// The scenes in this file compare what the HTTP API says about a known load.

// began is earlier than the start of any broker.
var began = time.Now()

// sampleStep is the interval of the samples that both brokers take.
const sampleStep = 5 * time.Second

// observed is a client that has done its work, and stays connected.
type observed struct {
	client            *rawClient
	name              string    // of its connection
	dialed, connected time.Time // before and after the login
	active            time.Time // before its last request
}

// observe lets one client publish, get, consume, acknowledge and requeue. It then compares the
// figures of its queue, channel and connection, once they have come to rest.
func (g *generator) observe() {
	q := g.newQueue(g.queueKind(), object{})
	gets, acks, prefetch := g.IntN(4), g.around(counts, 0, 256), g.around(counts, 0, 64)
	b := jobs{count: gets + acks + prefetch + g.IntN(300), size: 16 + g.IntN(500), transient: g.oneIn(3)}
	requeued := g.IntN(4)
	text := fmt.Sprintf("publish %v, get %d, acknowledge %d with prefetch %d, and requeue %d", b, gets, acks, prefetch, requeued)
	g.add(text, func(s *side) {
		o := &observed{dialed: time.Now()}
		p := s.dialPublisher()
		c := p.rawClient
		o.client, o.connected, o.name = c, time.Now(), c.LocalAddr().String()+" -> "+s.amqp
		c.send(&wire.BasicGet{Queue: q.name})
		expect[*wire.BasicGetEmpty](c)
		p.publish(target{key: q.name}, b)
		for i := range gets {
			c.send(&wire.BasicGet{Queue: q.name, NoAck: i > 0})
			if j := c.take(); i == 0 {
				c.ack(j)
			}
		}
		c.qos(prefetch, false)
		c.consume(q)
		time.Sleep(sampleStep) // the whole backlog is in a sample, and the login is long ago
		o.active = time.Now()
		c.work(acks, 1)
		for range requeued {
			c.await(prefetch)
			c.send(&wire.BasicReject{DeliveryTag: c.take().tag, Requeue: true})
		}
		c.await(prefetch)
		s.observed = o
	})
	const history = "?lengths_age=60&lengths_incr=5&msg_rates_age=60&msg_rates_incr=5"
	g.figures("queue", func(*observed) string { return "queues/~/" + q.name + history }, func(f figures, o *observed) {
		f.counts("messages messages_ready messages_unacknowledged message_bytes message_bytes_ready message_bytes_unacknowledged consumers")
		f.counts("messages_persistent message_bytes_persistent")
		if q.kind == "classic" {
			f.counts("head_message_timestamp")
		}
		f.traffic()
		f.history("messages")
		f.history("message_stats.publish")
		f.idleSince(o)
	})
	g.figures("channel", func(o *observed) string { return "channels/" + url.PathEscape(o.name+" (1)") }, func(f figures, o *observed) {
		f.counts("messages_unacknowledged messages_unconfirmed prefetch_count consumer_count message_stats.confirm")
		f.traffic()
		f.idleSince(o)
	})
	g.figures("connection", func(o *observed) string { return "connections/" + url.PathEscape(o.name) }, func(f figures, o *observed) {
		f.counts("channels channel_max frame_max timeout recv_oct_details.rate send_oct_details.rate")
		f.note("recv_oct minus the bytes sent", int(f.number("recv_oct"))-o.client.written)
		f.note("send_oct covers the bodies", int(f.number("send_oct")) > (gets+acks+prefetch)*b.size)
		f.note("connected_at is", placed(time.UnixMilli(int64(f.number("connected_at"))), o.dialed, o.connected))
	})
	g.figures("node", func(*observed) string { return "nodes?columns=uptime" }, func(f figures, o *observed) {
		f.note("its start by uptime is", placed(time.Now().Add(-time.Duration(f.number("uptime"))*time.Millisecond), began, o.dialed))
	})
}

// figures is an answer of the HTTP API, from which facts are taken.
type figures struct {
	answer any
	note   func(name string, v any)
}

// figures adds a step that repeats a request until the brokers agree.
func (g *generator) figures(kind string, path func(*observed) string, read func(figures, *observed)) {
	g.await("read the figures of the "+kind, func(s *side) {
		time.Sleep(time.Second) // the figures change only with each sample
		_, answer := s.call("guest", "GET", path(s.observed), nil)
		if list, ok := answer.([]any); ok {
			answer = list[0]
		}
		read(figures{answer, func(name string, v any) { s.facts["load "+kind+" "+name] = fmt.Sprint(v) }}, s.observed)
	})
}

// field returns the value at a path with dots, or nil.
func (f figures) field(path string) any {
	v := f.answer
	for name := range strings.SplitSeq(path, ".") {
		o, _ := v.(object)
		v = o[name]
	}
	return v
}

// number returns 0 for a missing field, as RabbitMQ omits what it has not counted.
func (f figures) number(path string) float64 {
	n, ok := f.field(path).(json.Number)
	if !ok {
		return 0
	}
	return must(n.Float64())
}

func (f figures) counts(paths string) {
	for path := range strings.FieldsSeq(paths) {
		f.note(path, f.number(path))
	}
}

// traffic notes the totals, and that their rates have returned to zero.
func (f figures) traffic() {
	for name := range strings.FieldsSeq("publish deliver deliver_no_ack get get_no_ack get_empty deliver_get ack redeliver") {
		f.counts("message_stats." + name + " message_stats." + name + "_details.rate")
	}
}

// history notes how the samples of a figure relate to it, to the clock and to their average rate.
func (f figures) history(path string) {
	samples, _ := f.field(path + "_details.samples").([]any)
	if len(samples) < 2 {
		f.note(path+" samples", "too few")
		return
	}
	newest, oldest := figures{answer: samples[0]}, figures{answer: samples[len(samples)-1]}
	seconds := (newest.number("timestamp") - oldest.number("timestamp")) / 1000
	// The value is newer than the newest sample, and the oldest may have been taken before its time.
	change, rate := f.number(path)-oldest.number("sample"), f.number(path+"_details.avg_rate")
	fastest, slowest := change/seconds, change/(seconds+2*sampleStep.Seconds())
	f.note(path+" newest sample", newest.number("sample"))
	f.note(path+" newest sample is", placed(time.UnixMilli(int64(newest.number("timestamp"))), time.Now().Add(-sampleStep), time.Now().Add(sampleStep)))
	f.note(path+" seconds between samples", seconds/float64(len(samples)-1))
	f.note(path+" avg_rate is per second", min(slowest, fastest)-0.01 < rate && rate < max(slowest, fastest)+0.01)
}

// idleSince notes a time before the last activity, or in the future. The field itself comes and goes.
func (f figures) idleSince(o *observed) {
	if text, ok := f.field("idle_since").(string); ok {
		if place := placed(must(time.Parse(time.RFC3339, text)), o.active, time.Now()); place != inTime {
			f.note("idle_since is", place)
		}
	}
}

const inTime = "in time"

// placed says how a reported time relates to the measured ones between which it must be.
func placed(t, earliest, latest time.Time) string {
	switch {
	case t.Before(earliest.Add(-coarse)):
		return "too early"
	case t.After(latest.Add(coarse)):
		return "too late"
	}
	return inTime
}

// polling keeps the bursts of several programs from adding up.
var polling sync.Mutex

// pollAtOnce sends many requests of one user at the same moment, as an autoscaler does. It stays
// below http.max_connections, beyond which timing decides, also for the requests of other programs.
func (g *generator) pollAtOnce() {
	// A request that has waited this long for its turn may be refused; see differences.yaml.
	const brief = time.Second
	q, user, n := g.newQueue("classic", object{}), g.newName("scaler"), min(g.around([]int{32, 100, 100, 200}, 0, 200), 201)
	g.request("guest", "PUT", "users/"+user, object{"password": user, "tags": "monitoring"})
	g.request("guest", "PUT", "permissions/~/"+user, permissions("", "", ".*"))
	request := fmt.Sprintf("GET /api/queues/%s/%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic %s\r\n\r\n",
		url.PathEscape(g.vhost), q.name, base64.StdEncoding.EncodeToString([]byte(user+":"+user)))
	g.add(fmt.Sprintf("poll %s %d times at once", q.name, n), func(s *side) {
		polling.Lock()
		defer polling.Unlock()
		sockets, answers := make([]net.Conn, n), make([]string, n)
		for i := range sockets {
			sockets[i] = s.dial(s.http)
			check(sockets[i].SetDeadline(time.Now().Add(patience)))
		}
		var all sync.WaitGroup
		for i, nc := range sockets {
			all.Go(func() {
				defer nc.Close()
				sent := time.Now()
				_, _ = nc.Write([]byte(request)) // the read reports a broken socket
				response, err := http.ReadResponse(bufio.NewReader(nc), nil)
				switch {
				case err != nil:
					answers[i] = "no answer"
				case response.StatusCode != http.StatusOK:
					answers[i] = fmt.Sprint(response.StatusCode, either(time.Since(sent) < brief, " at once", " after a wait"))
				}
			})
		}
		all.Wait()
		for _, answer := range answers {
			if answer != "" {
				s.facts["load polls that get "+answer] = "some"
			}
		}
	})
}
