package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// nats has a stream and a pull consumer for each queue: a work queue in files, or else a stream in
// memory without acknowledgements. The first server must be named host1, and so on. Pipelined
// publishers use fast batches, which are confirmed in steps. The variants are:
//
//	core     queue groups, and no streams
//	atomic   atomic batches of half a window, the only way to share a sync on one node
type nats struct{ admin *natsConn }

type natsConn struct {
	*wire
	inbox    string
	requests int
	words    []byte // a copy of the last message's line
}

type object = map[string]any

func dialNATS(n int, role string) *natsConn {
	c := &natsConn{wire: dial(node(n)), inbox: fmt.Sprint("_I.", job.name, role, n)}
	c.line()
	const options = `{"verbose":false,"protocol":1,"headers":true,"no_responders":true}`
	c.out = append(c.out, "CONNECT "+options+"\r\n"...)
	return c
}

func (c *natsConn) subscribe(subject string, id int) {
	c.out = fmt.Appendf(c.out, "SUB %s %d\r\n", subject, id)
}

func (c *natsConn) publish(subject, reply string, body []byte) {
	c.out = fmt.Appendf(c.out, "PUB %s %s %d\r\n%s\r\n", subject, reply, len(body), body)
}

// sync returns when the server has done all that was written before.
func (c *natsConn) sync() {
	c.out = append(c.out, "PING\r\n"...)
	c.flush()
	for line := c.line(); string(line) != "PONG"; line = c.line() {
		c.control(line)
	}
}

func (c *natsConn) control(line []byte) {
	switch {
	case string(line) == "PING":
		c.write([]byte("PONG\r\n"))
	case bytes.HasPrefix(line, []byte("-ERR")):
		fail("%s", line)
	}
}

// message returns the next one.
func (c *natsConn) message() (subject, reply, header, body []byte) {
	line := c.line()
	for line[0] != 'M' && line[0] != 'H' {
		c.control(line)
		line = c.line()
	}
	c.words = append(c.words[:0], line...)
	line, size := cutNumber(c.words, ' ')
	headerSize := 0
	if line[0] == 'H' {
		line, headerSize = cutNumber(line, ' ')
	}
	_, line, _ = bytes.Cut(line, []byte{' '})
	subject, line, _ = bytes.Cut(line, []byte{' '})
	_, reply, _ = bytes.Cut(line, []byte{' '})
	body = c.next(size + 2)
	return subject, reply, body[:headerSize], body[headerSize:size]
}

// cutNumber takes off the number that follows the last separator.
func cutNumber(b []byte, separator byte) (before []byte, number int) {
	i := bytes.LastIndexByte(b, separator)
	for _, digit := range b[i+1:] {
		number = number*10 + int(digit-'0')
	}
	return b[:i], number
}

type natsAnswer struct {
	Error   *struct{ Description string }
	State   struct{ Messages int }
	Cluster struct{ Leader string }
	Type    string
	Seq     int
	Count   int

	Unacknowledged int `json:"num_ack_pending"`
}

// ask repeats a request to JetStream until it succeeds. A cluster without a leader may stay silent,
// so a timer sends an empty answer.
func (c *natsConn) ask(api string, request object) natsAnswer {
	var body []byte
	if request != nil {
		body = must(json.Marshal(request))
	}
	for {
		c.requests++
		inbox := c.inbox + "." + itoa(c.requests)
		c.publish("$JS.API."+api, inbox, body)
		c.flush()
		late := time.AfterFunc(3*time.Second, func() { c.write([]byte("PUB " + inbox + " 0\r\n\r\n")) })
		subject, _, _, text := c.message()
		for string(subject) != inbox {
			subject, _, _, text = c.message()
		}
		late.Stop()
		var answer natsAnswer
		if json.Unmarshal(text, &answer) == nil && answer.Error == nil {
			return answer
		}
		if answer.Error != nil {
			phase.Store(api + ": " + answer.Error.Description)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func atomicBatches() bool { return job.durable && job.window > 1 && job.variant == "atomic" }
func fastBatches() bool   { return job.durable && job.window > 1 && job.variant != "atomic" }

func (d *nats) declare() {
	if job.variant == "core" {
		return
	}
	d.admin = dialNATS(0, "a")
	d.admin.subscribe(d.admin.inbox+".*", 0)
	for n := range job.queues {
		name := queueName(n)
		stream := object{
			"name": name, "subjects": []string{name}, "num_replicas": len(job.nodes),
			"retention": "interest", "storage": "memory",
		}
		consumer := object{"durable_name": "c", "ack_policy": "none"}
		if job.durable {
			stream["retention"], stream["storage"] = "workqueue", "file"
			stream["allow_batched"], stream["allow_atomic"] = fastBatches(), atomicBatches()
			consumer["ack_policy"], consumer["ack_wait"] = "explicit", time.Minute
			consumer["max_ack_pending"] = job.prefetch * max(1, job.consumers/job.queues)
		}
		d.admin.ask("STREAM.CREATE."+name, stream)
		d.admin.ask("CONSUMER.CREATE."+name+".c", object{"stream_name": name, "config": consumer})
		if len(job.nodes) > 1 {
			d.lead("STREAM", name, n)
			d.lead("CONSUMER", name+".c", n)
		}
	}
}

// lead moves a leader to where an AMQP queue of that number has its own.
func (d *nats) lead(kind, name string, n int) {
	host := fmt.Sprint("host", n%len(job.nodes)+1)
	for {
		switch d.admin.ask(kind+".INFO."+name, nil).Cluster.Leader {
		case host:
			return
		case "":
		default:
			d.admin.ask(kind+".LEADER.STEPDOWN."+name, object{"placement": object{"preferred": host}})
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (d *nats) left() int {
	for n := 0; n < job.queues && job.durable; n++ {
		for d.admin.ask("CONSUMER.INFO."+queueName(n)+".c", nil).Unacknowledged > 0 ||
			d.admin.ask("STREAM.INFO."+queueName(n), nil).State.Messages > 0 {
			time.Sleep(50 * time.Millisecond)
		}
	}
	return 0
}

func (d *nats) remove() {
	for n := 0; n < job.queues && d.admin != nil; n++ {
		d.admin.ask("STREAM.DELETE."+queueName(n), nil)
	}
}

type natsSender struct {
	*natsConn
	prefixes []string // the line up to its number, for each queue
	size     string
	sent     int
	batched  int // messages in the open atomic batch
	batch    string
	header   []byte
}

func (*nats) publisher(n int, w *window) sender {
	s := &natsSender{natsConn: dialNATS(n, "p"), size: fmt.Sprintf(" %d\r\n", job.size)}
	reply := ""
	switch {
	case (fastBatches() || atomicBatches()) && job.queues > 1:
		fail("a batch is for one stream")
	case fastBatches():
		reply = fmt.Sprintf(" %s.%sb%d.%d.fail.", s.inbox, job.name, n, max(1, job.window/10))
	case job.durable:
		reply = " " + s.inbox + "."
	}
	for queue := range job.queues {
		s.prefixes = append(s.prefixes, "PUB "+queueName(queue)+reply)
	}
	s.subscribe(s.inbox+".>", 0)
	s.sync()
	s.beforeRead = w.wake
	go func() {
		for {
			subject, _, header, body := s.message()
			if len(header) > 0 || bytes.Contains(body, []byte(`"error"`)) {
				fail("refused: %q %q", header, body)
			}
			if !fastBatches() {
				_, number := cutNumber(subject, '.')
				if atomicBatches() {
					w.confirm(0, number)
				} else {
					w.confirm(number, number)
				}
				continue
			}
			var answer natsAnswer
			check(json.Unmarshal(body, &answer))
			switch answer.Type {
			case "ack":
				w.confirm(0, answer.Seq-1)
			case "":
				w.confirm(0, answer.Count-1)
			default:
				fail("%s", body)
			}
		}
	}()
	return s
}

// addAtomic commits the batch if commit is "1", or without this message if it is "eob".
func (s *natsSender) addAtomic(commit string, head, rest []byte) {
	s.batched++
	if s.batched == 1 {
		id := s.inbox[3:] + "-" + itoa(s.sent)
		s.batch = "NATS/1.0\r\nNats-Batch-Id: " + id + "\r\nNats-Batch-Sequence: "
	}
	s.header = append(s.header[:0], s.batch...)
	s.header = append(strconv.AppendInt(s.header, int64(s.batched), 10), '\r', '\n')
	s.out = append(append(append(s.out, "HPUB "...), job.name...), "-0 "...)
	if commit != "" {
		s.header, s.batched = append(s.header, "Nats-Batch-Commit: "+commit+"\r\n"...), 0
		s.out = fmt.Appendf(s.out, "%s.%d ", s.inbox, s.sent-1)
	}
	s.header = append(s.header, '\r', '\n')
	s.out = append(strconv.AppendInt(s.out, int64(len(s.header)), 10), ' ')
	s.out = append(strconv.AppendInt(s.out, int64(len(s.header)+len(head)+len(rest)), 10), '\r', '\n')
	s.out = append(append(append(append(s.out, s.header...), head...), rest...), '\r', '\n')
}

func (s *natsSender) add(queue int, head, rest []byte) {
	if atomicBatches() {
		commit := ""
		if s.sent%(job.window/2) == 0 {
			commit = "1"
		}
		s.sent++
		s.addAtomic(commit, head, rest)
		return
	}
	s.out = append(s.out, s.prefixes[queue]...)
	switch {
	case fastBatches():
		s.out = strconv.AppendInt(s.out, int64(s.sent+1), 10)
		step := '0' + byte(min(s.sent, 1)) // 0 begins the batch, and 1 continues it
		s.out = append(s.out, '.', step, '.', '$', 'F', 'I')
	case job.durable:
		s.out = strconv.AppendInt(s.out, int64(s.sent), 10)
	}
	s.sent++
	s.out = append(append(append(append(s.out, s.size...), head...), rest...), '\r', '\n')
}

func (s *natsSender) finish() {
	if fastBatches() && s.sent > 0 {
		// Step 3 ends the batch without a message.
		s.out = fmt.Appendf(s.out, "%s%d.3.$FI 0\r\n\r\n", s.prefixes[0], s.sent+1)
	}
	if s.batched > 0 {
		s.addAtomic("eob", nil, nil)
	}
	s.flush()
}

func (*nats) consume(n int, queues []int, s *sink) {
	c, core := dialNATS(n, "c"), job.variant == "core"
	switch {
	case core:
		for i, queue := range queues {
			c.subscribe(queueName(queue)+" workers", i)
		}
	case len(queues) > 1:
		fail("one pull consumer for each connection")
	default:
		c.subscribe(c.inbox, 0)
	}
	c.sync()
	want, asked := job.prefetch, 0
	if !job.durable {
		want = job.lag
	}
	c.beforeRead = func() {
		if !core && asked <= want/2 { // as its Go client does
			pull := "$JS.API.CONSUMER.MSG.NEXT." + queueName(queues[0]) + ".c"
			c.publish(pull, c.inbox, fmt.Appendf(nil, `{"batch":%d}`, want-asked))
			asked = want
		}
		c.flush()
		s.pause()
	}
	go func() {
		for {
			_, reply, header, body := c.message()
			if bytes.HasPrefix(header, []byte("NATS/1.0 ")) {
				// A status says that the request has ended, as after a change of leader.
				asked = 0
				time.Sleep(10 * time.Millisecond)
				continue
			}
			asked--
			s.take(body, len(body))
			if job.durable {
				c.out = append(append(append(c.out, "PUB "...), reply...), " 0\r\n\r\n"...)
			}
		}
	}()
}
