//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// streamMark starts the names of streams.
const streamMark = "stream-"

// streams are those of a round, by name. The nodes declare them in turn, so that each node leads
// one at first, and two share a group.
var streams = map[string]Traits{
	streamMark + "a":     {Stream: true},
	streamMark + "b":     {Stream: true},
	streamMark + "c":     {Stream: true},
	streamMark + "short": {Stream: true, MaxBytes: 1 << 20},
}

const (
	readPrefetch = 100
	// subscriptionTime is the mean time after which a reader subscribes anew.
	subscriptionTime = 20 * time.Second
)

// startStreams starts writers of both protocols on each node, and a reader of each stream. Every
// stream gets one reader of each kind.
func (w *workers) startStreams() {
	names, seed := sorted(streams), uint64(2000)
	rng := func() *rand.Rand { seed++; return w.rng(seed) }
	for _, n := range w.nodes {
		p := &publisher{w: w, s: w.session("writer", n), rng: rng(), next: func(rng *rand.Rand) Op {
			return Op{Kind: Append, Name: names[rng.IntN(len(names))], Transient: rng.IntN(8) == 0}
		}}
		w.done.Go(p.run)
		for i, name := range names {
			w.done.Go((&namedWriter{w: w, node: n, stream: name, name: fmt.Sprintf("named-%s-%d", name, n.index), rng: rng()}).run)
			r, rng, kind := &streamReader{s: w.session("reader-"+name, n), stream: name}, rng(), (i+n.index)%3
			r.tracked = kind == 1
			read := r.read
			if kind == 2 {
				read = r.readChunks
			}
			w.done.Go(func() {
				defer r.s.finish()
				for pause(w.ctx, retryPause) {
					ctx, cancel := context.WithTimeout(w.ctx, time.Duration(rng.Int64N(int64(2*subscriptionTime))))
					_ = read(ctx) // the history has what matters
					cancel()
				}
			})
		}
	}
}

// streamReader reads a stream from its start. It is one client in the history, over all its
// connections.
type streamReader struct {
	s       *session
	stream  string
	tracked bool   // the broker keeps its offset
	until   string // a message after which it stops, or ""
	next    uint64
}

// leadingID matches the id with which a body starts. The stream protocol carries no other.
var leadingID = regexp.MustCompile(`^[\w.-]+/\d+`)

// record adds a message to the history, and returns its id.
func (r *streamReader) record(offset uint64, body []byte, resumed bool) string {
	id, now := identify(&amqp.Delivery{MessageId: string(leadingID.Find(body)), Body: body}), r.s.history.Now()
	r.s.history.Add(Op{Client: r.s.name, Node: r.s.node.index, Kind: Read, Name: r.stream, Message: id, Offset: offset,
		Redelivered: resumed, Start: now, End: now, Outcome: OK})
	r.next = offset + 1
	return id
}

// read consumes over AMQP 0-9-1 on one channel. It returns nil when it has read until.
func (r *streamReader) read(ctx context.Context) error {
	ch, err := r.s.channel()
	if err != nil {
		return err
	}
	defer r.s.dropChannel()
	args := amqp.Table{"x-stream-offset": int64(r.next)}
	if r.tracked {
		args = amqp.Table{"x-stream-offset": "first", "x-stream-automatic-offset-tracking": true}
	}
	cancelled := ch.NotifyCancel(make(chan string, 1))
	release := r.s.limitWait()
	_ = ch.Qos(readPrefetch, 0, false) // after an error, Consume fails too
	deliveries, err := ch.Consume(r.stream, r.s.name, false, false, false, false, args)
	release()
	for n := 1; err == nil; n++ {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case d, ok := <-deliveries:
			if !ok {
				if len(cancelled) > 0 {
					r.s.recordInterrupt(r.stream, "cancelled")
				}
				return amqp.ErrClosed
			}
			offset, _ := d.Headers["x-stream-offset"].(int64)
			if r.record(uint64(offset), d.Body, r.tracked && n == 1) == r.until {
				return nil
			}
			if n%(readPrefetch/4) == 0 {
				err = d.Ack(true)
			}
		}
	}
	return err
}

// readStreams ends each stream with a last message and reads it up to there three times. Each time
// another node leads it, so that the copy of every member is read.
func (e *finalCheck) readStreams(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	for _, name := range e.stable {
		if !streams[name].Stream {
			continue
		}
		last, err := e.endStream(ctx, name)
		for i := 0; i < len(e.nodes) && err == nil; i++ {
			err = e.readCopy(ctx, name, last, i)
		}
		if err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
	}
	return nil
}

// endStream writes a confirmed message, and returns its id.
func (e *finalCheck) endStream(ctx context.Context, name string) (id string, err error) {
	s := e.sessions[0]
	err = retry(ctx, func() error {
		ch, err := s.channel()
		if err != nil {
			return err
		}
		f, err := newFlow(s, ch)
		if err != nil {
			return err
		}
		f.publish(Op{Kind: Append, Name: name})
		f.finish()
		ops := e.history.Ops() // no other client is at work
		if last := ops[len(ops)-1]; last.Kind == Append && last.Client == f.client && last.Outcome == OK {
			id = last.Message
			return nil
		}
		return errors.New("the last message was not confirmed")
	})
	return id, err
}

// readCopy has a node lead a stream, and reads it through the next node.
func (e *finalCheck) readCopy(ctx context.Context, name, last string, leader int) error {
	n := e.nodes[leader]
	if err := retry(ctx, func() error {
		return n.ask(func(conn *grpc.ClientConn) error {
			_, err := adminv1.NewMemberServiceClient(conn).TransferLeadership(ctx, &adminv1.TransferLeadershipRequest{Vhost: "/", Name: name, Node: n.name()})
			return err
		})
	}); err != nil {
		return err
	}
	s := &session{node: e.nodes[(leader+1)%len(e.nodes)], name: fmt.Sprintf("%s-%d", lastReader, leader), history: e.history}
	defer s.finish()
	r := &streamReader{s: s, stream: name, until: last}
	return retry(ctx, func() error { return r.read(ctx) })
}

// retry is until for an attempt that has only an error.
func retry(ctx context.Context, try func() error) error {
	return until(ctx, func() (Outcome, error) {
		if err := try(); err != nil {
			return Fail, err
		}
		return OK, nil
	})
}
