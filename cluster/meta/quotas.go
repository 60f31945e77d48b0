package meta

import (
	"bytes"
	"encoding/json"

	"github.com/brokerd/brokerd/amqp/wire"
)

// versionOfQuotas is the version that introduced quotas and the overflow mode block-publish. An
// older node would ignore the former, and drop messages under the latter.
const versionOfQuotas = 13

const blockPublish = "block-publish"

// BlocksPublishers reports whether the arguments of q choose the overflow mode block-publish.
func (q *Queue) BlocksPublishers() bool {
	if !bytes.Contains(q.Arguments, []byte(blockPublish)) {
		return false
	}
	args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
	v, _ := args.Get("x-overflow")
	return v.Str == blockPublish
}

// BlocksPublishers reports whether p chooses the overflow mode block-publish.
func (p *Policy) BlocksPublishers() bool {
	var keys map[string]any
	return json.Unmarshal(p.Definition, &keys) == nil && keys["overflow"] == blockPublish
}

// usesQuotas reports whether c needs versionOfQuotas.
func usesQuotas(c Command) bool {
	switch c := c.(type) {
	case DeclareQueue:
		return c.Queue.BlocksPublishers()
	case PutPolicy:
		return c.Policy.BlocksPublishers()
	case PutParameter:
		var keys map[string]any
		p := &c.Parameter
		return (p.Component == "vhost-limits" || p.Component == "user-limits") && json.Unmarshal(p.Value, &keys) == nil &&
			(keys["max-publish-rate"] != nil || keys["max-publish-bytes-rate"] != nil || keys["max-stored-bytes"] != nil)
	}
	return false
}
