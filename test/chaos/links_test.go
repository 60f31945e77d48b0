//go:build linux

package chaos

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckArrivals(t *testing.T) {
	t.Parallel()
	for want, arrivals := range map[string][]arrival{
		"<nil>":        {{1, true}, {2, false}, {1, false}, {2, true}},
		"has not come": {{1, false}, {1, true}},
		"twice":        {{1, false}, {2, false}, {2, false}},
		"after 2":      {{2, false}, {1, false}},
	} {
		if err := checkArrivals(map[int]bool{1: true, 2: true}, arrivals); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", arrivals, err, want)
		}
	}
}
