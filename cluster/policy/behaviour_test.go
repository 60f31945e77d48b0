package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

// TestDocumentedKeys keeps the table of policy keys in docs/behaviour.md.
func TestDocumentedKeys(t *testing.T) {
	first := map[rule]string{
		minimum: "the lowest", limit: "the lowest", slowest: "the lowest", argumentFirst: "the argument", policyFirst: "the policy",
		operatorFirst: "the operator policy, then the argument",
	}
	var b strings.Builder
	b.WriteString("\n| key | values | which value wins | allowed in operator policies |\n| --- | --- | --- | --- |\n")
	var ignored []string
	for _, k := range keys {
		if k.traits&inert != 0 {
			ignored = append(ignored, "`"+k.name+"`")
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
	fmt.Fprintf(&b, "\nAccepted without effect: %s.\n\n", strings.Join(ignored, ", "))
	testdoc.Part(t, "../../docs/behaviour.md", "policy keys", b.String())
}
