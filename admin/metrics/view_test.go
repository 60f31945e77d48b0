package metrics

import (
	"strings"
	"testing"
)

func TestPatternsStaySmall(t *testing.T) {
	for text, want := range map[string]bool{`^q[0-9]{1,255}$`: true, "(" + strings.Repeat("a?", 50) + "){1000}": false} {
		v := view{endpoint: "detailed", queues: []string{text}, node: &Snapshot{Rabbit43: true}}
		if err := v.readPattern(); (err == nil) != want || (v.pattern != nil) != want {
			t.Errorf("%s: %v, want it accepted: %t", text, err, want)
		}
	}
}
