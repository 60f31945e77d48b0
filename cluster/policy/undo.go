package policy

import (
	"encoding/json"
	"fmt"
)

// The keys that keep messages which have left a queue.
const (
	KeyUndo   = "undo"
	KeyReplay = "replay"
)

// keptAges describes their values. Off overrides a default.
const keptAges = "off, or a number above 0 and a unit of D, h, m or s, up to 30D"

func isKeptAge(s string) bool { return s == "off" || historyAge.check(value{text: s}) }

var keptAge = textual(keptAges, "", isKeptAge)

// ParseUndoDefaults returns the values of KeyUndo and KeyReplay in a JSON object. The error says what
// is wanted instead.
func ParseUndoDefaults(object []byte) (defaults map[string]string, _ error) {
	ok := json.Unmarshal(object, &defaults) == nil
	for key, age := range defaults {
		ok = ok && (key == KeyUndo || key == KeyReplay) && isKeptAge(age)
	}
	if !ok {
		return nil, fmt.Errorf("a JSON object with %s and %s, each %s", KeyUndo, KeyReplay, keptAges)
	}
	return defaults, nil
}
