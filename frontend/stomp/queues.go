package stomp

import (
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// exists reports whether this node knows a queue. It never waits.
func (c *conn) exists(name []byte) bool {
	v := c.Access.Routes()
	return v != nil && v.QueueBytes(name) != nil
}

func (c *conn) declare(spec cluster.QueueSpec) error {
	return c.Retry(func() error {
		_, err := c.DeclareQueue(spec)
		return err
	})
}

// queueSpec applies the frame's headers to the defaults of a destination.
func (c *conn) queueSpec(s cluster.QueueSpec) (_ cluster.QueueSpec, err error) {
	s.Exclusive, s.AutoDelete = c.frame.Bool("exclusive", s.Exclusive), c.frame.Bool("auto-delete", s.AutoDelete)
	s.Classic = !s.Durable || s.Exclusive || s.AutoDelete
	s.Arguments, err = c.arguments(queueArguments)
	return s, err
}

// declareQueue declares the queue of a /queue destination. A frame that asks for nothing special
// accepts an existing queue as it is.
func (c *conn) declareQueue(d destination) error {
	durable := c.frame.Bool("durable", true)
	s, err := c.queueSpec(cluster.QueueSpec{Name: string(d.key), Durable: durable, Exclusive: !durable, AutoDelete: !durable})
	if err != nil || !s.Classic && s.Arguments == nil && c.exists(d.key) {
		return err
	}
	return c.declare(s)
}

// subscriptionQueue describes the queue of a subscription to an exchange or a topic.
func (c *conn) subscriptionQueue(d destination) (cluster.QueueSpec, error) {
	s := cluster.QueueSpec{Name: string(c.frame.Get("x-queue-name")), Durable: c.durable(), Exclusive: d.kind == toExchange, AutoDelete: true}
	switch {
	case len(s.Name) > math.MaxUint8 || strings.ContainsAny(s.Name, "\r\n"):
		return s, invalid("Invalid header", "The header 'x-queue-name' is longer than 255 bytes or has line breaks")
	case s.Name != "":
	case s.Durable:
		s.Name = queueName(d.key, c.frame.Get("id"))
	default: // on this node, so that the loss of another cannot end the subscription
		s.Name, s.Here = queueName(d.key, []byte(rand.Text())), true
	}
	return c.queueSpec(s)
}

// queueName returns the name that RabbitMQ gives the queue of a subscription, so that a durable one
// finds its messages after a migration. It hashes the pair in Erlang's external term format.
func queueName(key, id []byte) string {
	const version, tuple, emptyList, text = 131, 104, 106, 107
	term := []byte{version, tuple, 2}
	for _, s := range [][]byte{key, id} {
		if len(s) == 0 {
			term = append(term, emptyList)
		} else {
			term = append(binary.BigEndian.AppendUint16(append(term, text), uint16(len(s))), s...)
		}
	}
	sum := md5.Sum(term)
	return meta.StompPrefix + base64.RawURLEncoding.EncodeToString(sum[:])
}

// argumentTypes maps the headers that are arguments to their parsers.
type argumentTypes map[string]func(string) (wire.Value, error)

var queueArguments = func() argumentTypes {
	types := argumentTypes{}
	parsers := map[wire.Kind]func(string) (wire.Value, error){wire.KindString: text, wire.KindInt64: integer, wire.KindBool: boolean}
	for _, a := range policy.QueueArguments {
		if a.Header {
			types[a.Name] = parsers[a.Kind()]
		}
	}
	return types
}()

var consumerArguments = argumentTypes{
	"x-priority": integer, "x-consumer-timeout": integer, "x-ack-lease": integer, "x-stream-offset": offset, "x-stream-filter": list,
	"x-stream-match-unfiltered": boolean, "x-stream-automatic-offset-tracking": boolean,
}

func (c *conn) arguments(types argumentTypes) (t wire.Table, _ error) {
	for _, h := range c.frame.Headers {
		if parse := types[string(h.Name)]; parse != nil {
			v, err := parse(strings.TrimSpace(string(h.Value)))
			if err != nil {
				return nil, invalid("Invalid header", "%.40q is not a valid value of '%s'", h.Value, h.Name)
			}
			t = t.Set(string(h.Name), v)
		}
	}
	return t, nil
}

func text(s string) (wire.Value, error) { return wire.String(s), nil }

func integer(s string) (wire.Value, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	return wire.Int64(n), err
}

func boolean(s string) (wire.Value, error) {
	b, err := strconv.ParseBool(s)
	return wire.Bool(b), err
}

func list(s string) (wire.Value, error) {
	v := wire.Value{Kind: wire.KindArray}
	for item := range strings.SplitSeq(s, ",") {
		v.Array = append(v.Array, wire.String(item))
	}
	return v, nil
}

func offset(s string) (wire.Value, error) {
	switch form, number, _ := strings.Cut(s, "="); form {
	case "offset":
		return integer(number)
	case "timestamp":
		v, err := integer(number)
		v.Kind = wire.KindTimestamp
		return v, err
	}
	return text(s)
}
