package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/machine"
)

// Message is a message on its way from a Source to a Sink. Its byte slices may be shared: replace
// them, but never write to them.
type Message struct {
	Exchange, RoutingKey string
	// Queue, if set, sends the message to that queue. At a local sink, consumers still see Exchange
	// and RoutingKey, and CC headers route nothing. A remote sink uses the default exchange.
	Queue      string
	Properties []byte // in the encoding of AMQP 0-9-1
	Envelope   []byte // see block.Record; an end that speaks 0-9-1 drops it
	Body       []byte
	Tag        uint64 // counts up from 1 in each Source
	// Redelivered means that the sink may have got the message before.
	Redelivered bool
	// Failures are the deliveries that have counted against the delivery limit of the source's queue.
	Failures uint32
	// Offset is the position in a stream. Over AMQP 0-9-1, only the header x-stream-offset has it.
	Offset uint64
}

// Edit replaces the properties with what f makes of them.
func (m *Message) Edit(f func(*wire.Properties)) error {
	p, err := wire.ParseProperties(m.Properties)
	if err != nil {
		return err
	}
	f(&p)
	m.Properties = p.Append(nil)
	return nil
}

func (m *Message) size() int {
	const overhead = 160 // the struct itself
	return overhead + len(m.Properties) + len(m.Envelope) + len(m.Body)
}

// Conn is a connection to one vhost, of this cluster or of another broker. It is safe for
// concurrent use. A refusal by the broker is a *wire.Error or a *wire10.Error.
type Conn interface {
	// Call sends a method that declares, deletes, binds or unbinds a queue or an exchange, and
	// returns the answer. NoWait must not be set. A refusal that is not Hard leaves the Conn usable.
	Call(ctx context.Context, m wire.Method) (wire.Method, error)
	// Source starts a consumer on a channel of its own.
	Source(ctx context.Context, s Subscription) (Source, error)
	// Sink opens a channel for publishing.
	Sink(ctx context.Context) (Sink, error)
	// URI returns the URI that was reached. Its VHost is set.
	URI() URI
	// ServerProperties returns what the broker says of itself, such as cluster_name.
	ServerProperties() wire.Table
	// Done is closed when the connection has ended. Err then says why.
	Done() <-chan struct{}
	Err() error
	// Close ends the connection with its sources and sinks, within a few seconds.
	Close()
}

// Subscription describes the consumer of a Source.
type Subscription struct {
	Queue     string
	Tag       string // empty for a generated one
	Prefetch  uint16 // 0 for no limit
	NoAck     bool
	Exclusive bool
	Idle      bool // over AMQP 1.0, the consumer takes no message
	Arguments wire.Table
	// Wary makes a source at another kind of broker take one message at a time, until it has
	// acknowledged one that no consumer has returned. A failure that repeats then counts against the
	// delivery limit of one message, and not of the whole window. If that message is large, the source
	// goes on with a window that fits its size.
	Wary bool

	// afterCrash extends that to the returned messages of a queue that does not count returns.
	afterCrash bool
}

// Source is a consumer. Different methods may be called concurrently.
type Source interface {
	// Receive waits for messages and returns those that have arrived. After Cancel and the last
	// message it returns io.EOF.
	Receive(ctx context.Context) ([]Message, error)
	// Ack acknowledges messages, each at most once.
	Ack(tags ...uint64) error
	// Cancel stops further deliveries.
	Cancel(ctx context.Context) error
	// Backlog returns the number of ready messages in the queue.
	Backlog(ctx context.Context) (int, error)
	// Close waits until the broker has the acknowledgements, and requeues all other messages.
	Close()
}

// Returner is a Source that can requeue single messages. Those of remote connections are.
type Returner interface {
	Source
	// Return requeues messages, without waiting for the broker. It must follow Cancel.
	Return(tags ...uint64) error
}

// Sink publishes mandatory messages with confirms. Different methods may be called concurrently.
type Sink interface {
	// Publish sends messages, and blocks while the broker takes none. It does not keep the slice.
	// An error, including that of ctx, ends the sink. A refused message does not.
	Publish(ctx context.Context, messages []Message) error
	// Confirms waits for the outcomes of further messages, and returns them in publish order.
	Confirms(ctx context.Context) ([]Confirm, error)
	// Blocked returns why the broker blocks publishers, or "".
	Blocked() string
	Close()
}

// Confirm is the outcome of Count consecutive messages. Err is nil if they are safe. After any
// error but ErrUnroutable they may have reached a queue nevertheless.
type Confirm struct {
	Count int
	Err   error
}

var (
	// ErrUnroutable is the outcome of a message that reached no queue.
	ErrUnroutable = errors.New("the destination routes the message to no queue")
	// ErrNacked is the outcome of a message that a queue did not accept.
	ErrNacked = errors.New("the destination refuses the message: a queue is full or unavailable")
	// ErrConnecting is a cause of every failure to connect to a broker.
	ErrConnecting = errors.New("connecting")
	// ErrOwnUpstream is the cause for a federated queue or exchange that would feed itself.
	ErrOwnUpstream = errors.New("its own upstream")

	// ErrUnreadable means that a broker has failed to deliver a single message to a Wary source.
	ErrUnreadable = errors.New("the broker cannot deliver the next message")

	// ErrNoChannel means that a connection of AMQP 0-9-1 has all the channels that it may have.
	ErrNoChannel = errors.New("the broker allows no further channel on the connection")
	// ErrNoSession means that a connection of AMQP 1.0 has all the sources and sinks that it may have.
	ErrNoSession = errors.New("the broker allows no further session on the connection")

	errClosed = errors.New("closed by this end")
)

// HasCode reports whether err is a broker's refusal with the given reply code, or with the condition
// of AMQP 1.0 that means the same.
func HasCode(err error, code wire.ReplyCode) bool {
	if e, ok := errors.AsType[*wire10.Error](err); ok {
		return codes10[e.Condition] == code
	}
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == code
}

// MayHaveDelivered reports whether a broker may have begun to deliver although a source has failed to
// start with err.
func MayHaveDelivered(err error) bool {
	unasked := errors.Is(err, ErrConnecting) || errors.Is(err, ErrNoChannel) || errors.Is(err, ErrNoSession)
	refusals := []wire.ReplyCode{wire.NotFound, wire.AccessRefused, wire.ResourceLocked, wire.PreconditionFailed, wire.NotAllowed}
	return !unasked && !slices.ContainsFunc(refusals, func(code wire.ReplyCode) bool { return HasCode(err, code) })
}

// EnsureQueue declares q unless a queue of its name exists, whatever that queue's arguments are.
func EnsureQueue(ctx context.Context, c Conn, q wire.QueueDeclare) (*wire.QueueDeclareOk, error) {
	answer, err := c.Call(ctx, &wire.QueueDeclare{Queue: q.Queue, Passive: true})
	if HasCode(err, wire.NotFound) && !q.Passive {
		answer, err = c.Call(ctx, &q)
	}
	if err != nil {
		return nil, err
	}
	return answer.(*wire.QueueDeclareOk), nil
}

func backlog(ctx context.Context, c Conn, queue string) (int, error) {
	q, err := EnsureQueue(ctx, c, wire.QueueDeclare{Queue: queue, Passive: true})
	if err != nil {
		return 0, err
	}
	return int(q.MessageCount), nil
}

// Dialer opens connections. The zero value reaches remote brokers whose URIs name no files.
type Dialer struct {
	Broker       *cluster.Broker
	Server       *frontend.Server
	Machine      machine.Machine
	DefaultVHost string // of a local URI without a path
	SecretsDir   string // holds the files that URIs may name; empty for none
	Predeclared  bool   // the default of a shovel's src-predeclared and dest-predeclared
	Configured   *Files // may be nil
	// TLS returns a new configuration with the defaults for amqps URIs. It may be nil.
	TLS func() (*tls.Config, error)

	down *sync.Map // by address, the error of a connect that has just failed; may be nil
}

// DialOptions say for whom a connection is opened.
type DialOptions struct {
	Name string // shown to the operators of the broker
	// Author is the user whose rights a local connection has, and VHost is where that user has
	// defined the link. Together they decide which files a URI may name.
	Author meta.Author
	VHost  string
	// Dedicated promises that the connection gets only one Source or Sink, and lets it end with
	// that. A local Source can read the connection's exclusive queues only if this is set.
	Dedicated bool
	// Unthrottled exempts the sources of a local connection from their queues' delivery rates.
	Unthrottled bool
	// AMQP10 makes a remote connection speak AMQP 1.0. It then takes no Call. Its sinks attach to
	// Address10. So do its sources, unless their Subscription names a queue.
	AMQP10    bool
	Address10 string
	// StreamPort, unless it is 0, makes a remote connection speak the stream protocol to that port of
	// the URI's host. It then has only sources.
	StreamPort int
	// Authorities, if not nil, replace those of the system for a URI without cacertfile.
	Authorities *x509.CertPool
}

// Dial tries the URIs in random order and returns the first connection that opens, or the last
// error. ctx bounds only the call.
func (d *Dialer) Dial(ctx context.Context, uris []URI, o DialOptions) (Conn, error) {
	failure := errors.New("no URI to connect to")
	for _, i := range rand.Perm(len(uris)) {
		u, dial := uris[i], d.dialRemote
		if u.VHost = d.VHostOf(u); u.Local() {
			dial = d.dialLocal
		}
		c, err := dial(ctx, u, o)
		if err == nil {
			return c, nil
		}
		failure = fmt.Errorf("%w to %s: %w", ErrConnecting, u, err)
	}
	return nil, failure
}

// VHostOf returns the vhost that a connection to u opens.
func (d *Dialer) VHostOf(u URI) string {
	switch {
	case u.VHost != "":
		return u.VHost
	case u.Local() && d.DefaultVHost != "":
		return d.DefaultVHost
	}
	return "/"
}
