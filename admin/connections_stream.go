package admin

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// lagPatience bounds the wait for the leaders of streams, so that a stream without a leader does
// not hide the connections.
const lagPatience = 500 * time.Millisecond

// streamReaders collects the listed subscriptions by stream id, to ask each leader once.
type streamReaders map[uint64]*readStream

type readStream struct {
	leader  stream.Caller
	readers []*adminv1.ConnectionSubscription
}

// describe adds the publishers and subscriptions of c to out, without their lag.
func (r streamReaders) describe(out *adminv1.Connection, c *frontend.OpenConnection) {
	publishers, subscriptions := c.StreamStatus()
	for _, p := range publishers {
		out.Publishers = append(out.Publishers, &adminv1.ConnectionPublisher{Id: uint32(p.ID), Stream: text(p.Stream),
			Reference: text(p.Reference), Published: p.Published, Confirmed: p.Confirmed, Refused: p.Refused})
	}
	for _, s := range subscriptions {
		shown := &adminv1.ConnectionSubscription{Id: uint32(s.ID), Stream: text(s.Stream), Properties: make(map[string]string),
			Activity: activities[s.Activity], PartitionIndex: int32(s.Partition), Credits: uint64(max(0, s.Credit)),
			Delivered: s.Delivered, NextOffset: s.Next}
		for name, value := range s.Properties {
			shown.Properties[text(name)] = text(value)
		}
		out.Subscriptions = append(out.Subscriptions, shown)
		if s.Activity == queue.Waiting {
			shown.Lag = new(uint64)
			continue
		}
		if r[s.StreamID] == nil {
			r[s.StreamID] = &readStream{leader: s.Leader}
		}
		r[s.StreamID].readers = append(r[s.StreamID].readers, shown)
	}
}

// addLag sets the lag of the subscriptions whose leaders answer in time.
func (r streamReaders) addLag(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lagPatience)
	defer cancel()
	answers := make(chan func(), len(r)) // a late answer does not block
	for _, s := range r {
		go func() {
			a, err := s.leader.Call(stream.Request{Op: stream.OpStats})
			answers <- func() {
				for _, k := range s.readers {
					if err == nil {
						k.Lag = new(a.Stats.Lag(k.GetNextOffset()))
					}
				}
			}
		}()
	}
	for range len(r) {
		select {
		case apply := <-answers:
			apply()
		case <-ctx.Done():
			return
		}
	}
}

// knowsNoStreams reports whether an answer comes from a node that ignores streams_only.
func knowsNoStreams(r *adminv1.ListConnectionsResponse) bool {
	return len(r.GetConnections()) > 0 && r.GetConnections()[0].GetProtocol() != frontend.StreamLabel
}
