package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

func TestManualListsChecks(t *testing.T) {
	var rows []string
	for _, c := range checks {
		rows = append(rows, fmt.Sprintf("| `%s` | %s |\n", c.name, c.finds))
	}
	slices.Sort(rows)
	testdoc.Part(t, "../../docs/reference/doctor-checks.md", "checks", "| check | finds |\n| --- | --- |\n"+strings.Join(rows, ""))
	for why, v := range verdicts {
		if !slices.Contains(Checks(), v.check) {
			t.Errorf("no check reports the diagnosis %q", why)
		}
	}
}
