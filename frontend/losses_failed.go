package frontend

import (
	"cmp"
	"errors"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
)

// FailedPublishes lists the messages of a publisher that an error has cost. Without confirms or a
// transaction, the client cannot tell which those are. A nil value lists nothing.
type FailedPublishes struct {
	c               *Conn
	exchange, cause string // of the last message that was itself at fault, if any
}

// Failed returns the list of p, which outlives it, or nil if its client learns the fate of each message.
func (p *Publisher) Failed() *FailedPublishes {
	if p.mode != ModePlain || p.divert != nil || p.c.opts.Losses == nil || !p.c.Metadata().MayStore(meta.FeatureLostPublishes) {
		return nil
	}
	if p.failed == nil {
		p.failed = &FailedPublishes{c: p.c}
	}
	return p.failed
}

// fail lists the current message if err is a verdict on it, and returns err. The causes are fixed
// texts, because an error may quote the message.
func (p *Publisher) fail(err error) error {
	e, ok := errors.AsType[*wire.Error](err)
	f := p.Failed()
	if !ok || f == nil || p.route.extension {
		return err
	}
	switch missing, _ := errors.AsType[cluster.Missing](err); {
	case missing.Exchange:
		f.cause = losses.NoExchange
	case e.Code == wire.AccessRefused:
		f.cause = "the user was not allowed to publish there"
	case e.Code == wire.PreconditionFailed:
		f.cause = "a message was too large, or had an invalid property"
	default:
		return err
	}
	f.exchange = p.route.exchange
	f.add(f.exchange, f.cause)
	return err
}

// Discard lists a basic.publish with these arguments, which is ignored because its channel has failed.
func (f *FailedPublishes) Discard(args []byte) {
	parsed, err := wire.ParsePublish(args)
	switch {
	case f == nil || err != nil || string(parsed.Exchange) == cluster.LeaseExchange:
	case f.cause != "" && string(parsed.Exchange) == f.exchange:
		f.add(f.exchange, f.cause)
	default:
		f.add(string(parsed.Exchange), "an earlier error had closed the channel")
	}
}

func (f *FailedPublishes) add(exchange, cause string) {
	at := losses.Place{VHost: f.c.vhostIdentity(), Kind: losses.Exchange, Name: cmp.Or(exchange, losses.DefaultExchange)}
	f.c.opts.Losses.Add(losses.Source{Place: at, Reason: losses.PublishFailed, Cause: cause}, 1, nil, f.c.culprit())
}
