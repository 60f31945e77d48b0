package admin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// source is the queue that a mover takes messages from.
type source interface {
	// Next returns up to n more ready messages, and none at the end.
	Next(n int) ([]queue.Peeked, error)
	// reserve keeps messages from consumers, and returns those that were still there. remove must
	// follow, on any goroutine, with the ones that have moved.
	reserve(batch []move) (reserved []move, remove func([]move) error, _ error)
}

// inPlace is a source that delivers nothing. So no rule about deliveries applies, and the messages
// that stay keep their order, flags and counts.
type inPlace struct{ queue.Scan }

func (s *inPlace) reserve(batch []move) ([]move, func([]move) error, error) {
	id := rand.Uint64()
	reserved, err := s.ask(&enginev1.ReplaceRequest{Id: id}, batch)
	slices.Sort(reserved)
	batch = slices.DeleteFunc(batch, func(v move) bool {
		_, ok := slices.BinarySearch(reserved, v.original.Offset)
		return !ok
	})
	return batch, func(moved []move) error {
		remaining, err := s.ask(&enginev1.ReplaceRequest{Id: id, End: true}, moved)
		if len(remaining) > 0 {
			return fmt.Errorf("%d were no longer waiting there", len(remaining))
		}
		return err
	}, err
}

func (s *inPlace) ask(r *enginev1.ReplaceRequest, batch []move) ([]uint64, error) {
	for _, v := range batch {
		r.Offsets, r.Fingerprints = append(r.Offsets, v.original.Offset), append(r.Fingerprints, v.original.Fingerprint())
		if slices.ContainsFunc(v.targets, func(t *target) bool { return t.source }) {
			r.Returning, r.ReturningBytes = r.Returning+1, r.ReturningBytes+int64(len(v.original.Record.Body))
		}
	}
	a, err := queue.Ask(s.Handle, nil, queue.Query{Kind: queue.QueryReplace, Request: r})
	if err != nil {
		return nil, err
	}
	return a.Response.(*enginev1.ReplaceResponse).GetOffsets(), nil
}

// fetched is the source while a node lacks meta.FeatureReplacements. It works by basic.get, and
// holds the messages that stay until giveBack, so that they are not fetched again.
type fetched struct {
	ctx    context.Context
	handle queue.Handle
	all    offsets.Set // Next adds to it
	moved  offsets.Set // remove adds to it
}

func (s *fetched) Next(n int) (list []queue.Peeked, _ error) {
	for bytes := 0; len(list) < n && bytes < maxBatchBytes; {
		p, _, ok, err := s.handle.Get(false)
		if !ok {
			return list, err
		}
		s.all.Add(queue.Range{First: p.First, Last: p.First})
		m := queue.Peeked{Offset: p.First}
		if _, err := block.Parse(p.Records, p.Tail, &m.Record); err != nil {
			return nil, err
		}
		list, bytes = append(list, m), bytes+p.Bytes
	}
	return list, nil
}

func (s *fetched) reserve(batch []move) ([]move, func([]move) error, error) {
	return batch, func(moved []move) error {
		ranges := make([]queue.Range, len(moved))
		for i, v := range moved {
			ranges[i] = queue.Range{First: v.original.Offset, Last: v.original.Offset}
			s.moved.Add(ranges[i])
		}
		settle(s.ctx, s.handle, queue.Ack, ranges)
		return nil
	}, nil
}

// giveBack does not count as a failed delivery.
func (s *fetched) giveBack() {
	s.all.Remove(s.moved.All())
	settle(s.ctx, s.handle, queue.Return, s.all.All())
}
