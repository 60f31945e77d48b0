package policy

import "slices"

// spareSession skips the keys that would delay or reorder the messages of an MQTT session merely
// because its client reconnects. A delivery limit stays unless withLimit is set, since anybody can
// give a queue such a name. The session's own consumer causes no failed deliveries.
func (e *Effective) spareSession(withLimit bool) {
	e.session = true
	e.Values = slices.DeleteFunc(e.Values, func(v Value) bool {
		skip := keys[keyOf(v.Key)].traits&notForSessions != 0 || withLimit && v.Key == "delivery-limit"
		if skip {
			e.Skipped = append(e.Skipped, Skipped{Policy: v.Origin.Policy, Operator: v.Origin.Source == OperatorPolicy, Key: v.Key,
				Why: "an MQTT session repeats its messages in order until they are acknowledged"})
		}
		return skip
	})
}
