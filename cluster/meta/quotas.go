package meta

import (
	"bytes"
	"encoding/json"

	"github.com/brokerd/brokerd/amqp/wire"
)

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
