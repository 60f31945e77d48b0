package meta

import "encoding/json"

// versionOfLeases is the version that introduced the policy key ack-lease.
const versionOfLeases = 13

// usesLeases reports whether c needs versionOfLeases. The queue argument does not: the clients of an
// older node keep the consumer timeout.
func usesLeases(c Command) bool {
	p, ok := c.(PutPolicy)
	if !ok {
		return false
	}
	var keys map[string]any
	return json.Unmarshal(p.Policy.Definition, &keys) == nil && keys["ack-lease"] != nil
}
