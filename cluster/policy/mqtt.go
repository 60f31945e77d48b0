package policy

import "slices"

// spareSession skips the keys that would drop or reorder the messages of an MQTT session merely
// because its client reconnects.
func (e *Effective) spareSession() {
	e.session = true
	e.Values = slices.DeleteFunc(e.Values, func(v Value) bool {
		skip := keys[keyOf(v.Key)].traits&notForSessions != 0
		if skip {
			e.Skipped = append(e.Skipped, Skipped{Policy: v.Origin.Policy, Operator: v.Origin.Source == OperatorPolicy, Key: v.Key,
				Why: "an MQTT session repeats its messages in order until they are acknowledged"})
		}
		return skip
	})
}
