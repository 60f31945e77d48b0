package shovel

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

// Successor returns the definition with which another broker continues the shovel p without a gap, or
// why it cannot. That broker gets the queues of vhosts with their messages. value is what it takes of
// p's definition, and replaced its own shovel of that name, if any.
func Successor(dialer *link.Dialer, p *meta.Parameter, value, replaced []byte, vhosts []string) ([]byte, error) {
	d, err := parse(p.Value, false)
	if err != nil {
		return nil, err
	}
	from, to := &d.source, &d.destination
	staysHere := func(u link.URI) bool { return u.Local() && !slices.Contains(vhosts, dialer.VHostOf(u)) }
	switch {
	case tapsExchange(replaced):
		return nil, errors.New("the shovel of that name there would lose its backlog if it were replaced")
	case d.readsStream(dialer):
		return nil, errors.New("its position in its stream does not move")
	case IsStatic(p):
		return nil, errors.New("it comes from the configuration of a node")
	case !p.Author.Administrator:
		return nil, errors.New("the rights of its author would no longer limit it")
	case slices.ContainsFunc(slices.Concat(from.uris, to.uris), staysHere):
		return nil, errors.New("it uses a vhost that does not move")
	case strings.Contains(string(p.Value), "file="):
		return nil, errors.New("its URI names a file of these nodes")
	case d.deleteAfter != never || d.lifetime > 0:
		return nil, errors.New("it deletes itself, and would start over")
	case from.uris[0].Local() && to.Queue == "" && to.Address == "" && !to.hasExchange:
		return nil, errors.New("it publishes to each message's own exchange, which a moved message does not keep")
	case !from.hasExchange:
		return value, nil
	}
	// The successor reads the queue that is bound already, and so gets what waits in it.
	buffer := from.Queue
	if d.private() {
		buffer = d.backlogOf(p, dialer.Broker.LastingID())
	}
	if !from.uris[0].Local() || dialer.Broker.State().Queue(dialer.VHostOf(from.uris[0]), buffer) == nil {
		return nil, errors.New("its backlog is in a queue that does not move")
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(value, &keys); err != nil {
		return nil, err
	}
	delete(keys, "src-exchange")
	delete(keys, "src-exchange-key")
	keys["src-queue"], _ = json.Marshal(buffer) // a string always encodes
	return json.Marshal(keys)
}

// tapsExchange reports whether another broker's definition has an exchange as its source.
func tapsExchange(value []byte) bool {
	var keys map[string]json.RawMessage
	return json.Unmarshal(value, &keys) == nil && keys["src-exchange"] != nil
}

// readsStream reports whether the source is known to be a stream.
func (d *definition) readsStream(dialer *link.Dialer) bool {
	if u := d.source.uris[0]; u.Local() {
		if q := dialer.Broker.State().Queue(dialer.VHostOf(u), d.source.Queue); q != nil && q.IsStream() {
			return true
		}
	}
	return slices.ContainsFunc(d.consumerArguments, func(f wire.Field) bool { return f.Name == "x-stream-offset" })
}
