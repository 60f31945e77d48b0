package frontend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// gatedBroker answers EnableEnvelopes with err.
type gatedBroker struct {
	Broker
	err error
}

func (b gatedBroker) EnableEnvelopes(context.Context) error { return b.err }

// An envelope needs the cluster's consent and stays with its own message, in a transaction too.
func TestEnvelopes(t *testing.T) {
	for _, tx := range []bool{false, true} {
		r, q := newRig(t, &testfront.Sink{}), &storingQueue{patient: true}
		r.Queue("q", q)
		p := r.open(1).pub
		if tx {
			p.SelectTx()
		}
		publish := func(envelope string) error {
			m := message("q", "body")
			m.Envelope = []byte(envelope)
			defer clear(m.Envelope) // as a read buffer is reused
			return p.publish(&m)
		}
		r.c.srv.broker = gatedBroker{err: meta.ErrTooNew}
		if err := publish("early"); !errors.Is(err, meta.ErrTooNew) {
			t.Errorf("with an old node: got %v, want %v", err, meta.ErrTooNew)
		}
		r.Must(publish(""))
		r.c.srv.broker = gatedBroker{}
		wantCode(t, publish(strings.Repeat("x", maxEnvelope+1)), wire.PreconditionFailed)
		r.Must(errors.Join(publish("a"), publish(""), publish("b")))
		if p.Push(false); tx {
			p.Commit(r.Must)
		}
		var got []string
		for _, pushed := range q.open {
			for rest := pushed.Block.Records; len(rest) > 0; {
				var rec block.Record
				n, err := block.Parse(rest, nil, &rec)
				r.Must(err)
				got, rest = append(got, string(rec.Envelope)), rest[n:]
			}
		}
		if want := []string{"", "a", "", "b"}; !slices.Equal(got, want) {
			t.Errorf("transaction %v: got the envelopes %q, want %q", tx, got, want)
		}
	}
}
