package meta

import (
	"bytes"
	"encoding/json"

	"github.com/brokerd/brokerd/amqp/wire"
)

// versionOfMessageGroups is the version that introduced message groups. An older node that came to
// lead such a queue would deliver its groups out of order.
const versionOfMessageGroups = 13

// CheckMessageGroups returns ErrTooNew, naming an outdated node, unless all nodes support groups.
func (s *State) CheckMessageGroups() error { return s.checkVersion(versionOfMessageGroups) }

// usesMessageGroups reports whether c needs versionOfMessageGroups.
func usesMessageGroups(c Command) (uses bool) {
	switch c := c.(type) {
	case DeclareQueue:
		if bytes.Contains(c.Queue.Arguments, []byte("x-group-by")) {
			args, _ := wire.ParseTable(c.Queue.Arguments) // unreadable arguments have no effect
			_, uses = args.Get("x-group-by")
		}
	case PutPolicy:
		var keys map[string]any
		uses = json.Unmarshal(c.Policy.Definition, &keys) == nil && keys["group-by"] != nil
	}
	return uses
}
