package federation

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

// The components of parameters. They are also keys of policies, as is patternKey.
const (
	upstreamKey = "federation-upstream"
	setKey      = "federation-upstream-set"
	patternKey  = "federation-upstream-pattern"
)

// purpose marks what a link declares upstream. A queue with this argument is never federated.
var purpose = wire.Field{Name: "x-internal-purpose", Value: wire.String("federation")}

// options are the keys of an upstream that a member of a set can override.
type options struct {
	exchange, queue string // upstream; empty for the name downstream
	consumerTag     string
	prefetch        uint16
	reconnectDelay  time.Duration
	ackMode         link.AckMode
	trustUserID     bool
	maxHops         int64
	bufferArguments wire.Table
	keepBuffer      bool
}

func readOptions(f *link.Fields) options {
	o := options{
		exchange:       f.Name("exchange"),
		queue:          f.Name("queue"),
		consumerTag:    f.Name("consumer-tag"),
		prefetch:       uint16(f.Int("prefetch-count", 1000, 0, math.MaxUint16)),
		reconnectDelay: time.Duration(f.Int("reconnect-delay", 5, 0, math.MaxInt32)) * time.Second,
		ackMode:        f.AckMode("ack-mode"),
		trustUserID:    f.Bool("trust-user-id"),
		maxHops:        f.Int("max-hops", 1, 1, math.MaxInt16),
		keepBuffer:     f.OneOf("resource-cleanup-mode", "default", "never") == "never",
	}
	o.bufferArguments = wire.Table{purpose}.Set("x-queue-type", wire.String(f.OneOf("queue-type", "classic", "quorum")))
	if ms := f.Int("expires", 0, 0, math.MaxInt64); ms > 0 {
		o.bufferArguments = o.bufferArguments.Set("x-expires", wire.Int64(ms))
	}
	if ms := f.Int("message-ttl", -1, 0, math.MaxInt64); ms >= 0 {
		o.bufferArguments = o.bufferArguments.Set("x-message-ttl", wire.Int64(ms))
	}
	// Bindings never hold up messages here, so the first two keys have nothing to tune. The third
	// occurs in definitions of RabbitMQ 3.
	f.Bool("bind-nowait")
	f.OneOf("channel-use-mode", "multiple", "single")
	f.Text("ha-policy")
	return o
}

// upstream is a parsed parameter.
type upstream struct {
	*meta.Parameter
	options
	uris []link.URI
	err  error // why it is invalid; earlier releases stored parameters unchecked
}

func readUpstream(p *meta.Parameter) *upstream {
	f := link.ReadFields("upstream '"+p.Name+"'", p.Value)
	u := &upstream{Parameter: p, uris: f.URIs("uri"), options: readOptions(f)}
	u.consumerTag = cmp.Or(u.consumerTag, shorten("federation-link-"+p.Name))
	for i := range u.uris {
		u.uris[i].VHost = cmp.Or(u.uris[i].VHost, p.VHost)
	}
	u.err = f.Err()
	return u
}

// CheckAlone makes those checks of an upstream or a set that need no cluster. It accepts other
// parameters.
func CheckAlone(p *meta.Parameter) (err error) {
	switch p.Component {
	case upstreamKey:
		err = readUpstream(p).err
	case setKey:
		_, err = readSet(p)
	}
	return err
}

// whyDisabled returns why the links to u do not run, or "".
func (u *upstream) whyDisabled(clusterID string) string {
	switch {
	case u.err != nil:
		return u.err.Error()
	case !u.Enabled():
		return link.WhyDisabled(clusterID, u.Parameter)
	}
	return ""
}

// member is an element of an upstream set.
type member struct {
	upstream  string
	overrides map[string]json.RawMessage
}

func readSet(p *meta.Parameter) ([]member, error) {
	entity := "upstream set '" + p.Name + "'"
	var elements []json.RawMessage
	if json.Unmarshal(p.Value, &elements) != nil {
		return nil, &cluster.ArgumentError{Entity: entity, Field: "value", Want: `a list such as [{"upstream": "NAME"}]`}
	}
	members := make([]member, len(elements))
	for i, element := range elements {
		f, m := link.ReadFields(entity, element), &members[i]
		if m.upstream = f.Text("upstream"); m.upstream == "" {
			f.Fail("upstream", "the name of an upstream")
		}
		readOptions(f)
		if err := cmp.Or(f.Err(), json.Unmarshal(element, &m.overrides)); err != nil {
			return nil, err
		}
		delete(m.overrides, "upstream")
	}
	return members, nil
}

// apply returns the upstream p with the member's overrides.
func (m member) apply(p *meta.Parameter) *upstream {
	var keys map[string]json.RawMessage
	merged := *p
	if json.Unmarshal(p.Value, &keys) == nil && keys != nil { // otherwise readUpstream says why
		maps.Copy(keys, m.overrides)
		merged.Value, _ = json.Marshal(keys) // all parts are valid JSON
	}
	return readUpstream(&merged)
}
