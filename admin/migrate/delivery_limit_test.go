package migrate

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Each job is killed in its first round, and the operator repeats the start each time.
func TestKilledJobsStayWithinTheLimit(t *testing.T) {
	t.Parallel()
	s := &Service{broker: openBroker(t)}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, limit := range []int64{1, 2, 3, 5, 20} {
		q, n := &queueInfo{kind: meta.TypeQuorum, deliveryLimit: limit}, name{"/", strings.Repeat("q", int(limit))}
		var returns int64
		for range 12 {
			sp := &spec{ID: ownPrefix + "1", Phase: running, revision: s.broker.State().Migration().Revision}
			testmust.Succeed(t, s.commit(t.Context(), sp.update()))
			r := s.newRunner(specIn(s.broker.State()))
			r.load()
			if r.pair(n).awaitReserve(ended, q) == nil {
				t.Fatalf("limit %d: a reading begins before its cost is saved", limit)
			}
			r.save(t.Context())
			if r.pair(n).awaitReserve(ended, q) != nil {
				continue
			}
			if q.affordsRereading(uint32(returns)) {
				returns++
			}
			returns++
		}
		if returns == 0 || returns > limit {
			t.Errorf("limit %d: %d returns", limit, returns)
		}
	}
}

// Cuts have stopped the transfer, and the operator has allowed another attempt.
func TestAnAttemptIncludesTheOtherProtocol(t *testing.T) {
	t.Parallel()
	crash := &wire10.Error{Condition: "amqp:internal-error"}
	for _, c := range []struct {
		returns int64
		cause   error
		goesOn  bool
	}{{11, crash, true}, {11, io.ErrUnexpectedEOF, false}, {18, crash, false}} {
		w := limitUse{tally: tally{most: c.returns, futile: 10}, retry: true, risk: true}
		w.fail(1, c.cause)
		if err := w.forbids(20); (err == nil) != c.goesOn {
			t.Errorf("after %d returns and %v: %v", c.returns, c.cause, err)
		}
	}
}

// The model is a quorum queue with returned messages, of which some crash one protocol.
func TestSortingReturnsEachMessageOnce(t *testing.T) {
	t.Parallel()
	random := testwait.Rand(t)
	for range 100 {
		var queue []link.Message
		crashes := make(map[uint64]bool) // the value is the protocol
		for tag := range uint64(1 + random.IntN(40)) {
			queue = append(queue, link.Message{Tag: tag, Body: []byte{byte(tag)}, Properties: new(wire.Properties).Append(nil), Redelivered: true})
			if kind := random.IntN(3); kind > 0 {
				crashes[tag] = kind == 1
			}
		}
		s := &sorting{rotates: true, unknown: int64(len(queue))}
		for s.advance() {
			m := queue[0]
			queue = queue[1:]
			fatal, special := crashes[m.Tag]
			if special && fatal == s.now.amqp10 {
				s.noteCrash()
			} else if s.take(&m, special, true) {
				continue
			}
			m.Failures++
			queue = append(queue, m)
			if slices.ContainsFunc(queue, func(m link.Message) bool { return m.Failures > 1 }) {
				t.Fatalf("message %d is returned twice among %v", m.Tag, crashes)
			}
		}
		if len(queue) > 0 || s.strayed {
			t.Fatalf("%d messages are left among %v", len(queue), crashes)
		}
	}
}
