package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

// TestDocumentedKeys keeps the table of policy keys in docs/behaviour.md.
func TestDocumentedKeys(t *testing.T) {
	inert := "queue-mode queue-version federation-upstream federation-upstream-pattern federation-upstream-set max-in-memory-bytes max-in-memory-length"
	first := map[rule]string{
		minimum: "the lowest", limit: "the lowest", argumentFirst: "the argument", policyFirst: "the policy",
		operatorFirst: "the operator policy, then the argument",
	}
	var b strings.Builder
	b.WriteString("\n| key | values | which value wins | allowed in operator policies |\n| --- | --- | --- | --- |\n")
	for _, k := range keys {
		if k.targets&(classic|quorum|exchange) == 0 || k.traits&missing != 0 || strings.Contains(" "+inert+" ", " "+k.name+" ") {
			continue
		}
		operator := ""
		if k.operator() {
			operator = "yes"
		}
		counts := first[k.rule]
		if k.argument == "" && k.rule == operatorFirst {
			counts = "the operator policy, then the policy"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.name, k.domain.want, counts, operator)
	}
	b.WriteString("\n")
	testdoc.Part(t, "../../docs/behaviour.md", "policy keys", b.String())
}
