package doctor

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/internal/budget"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// memoryBudget names the clients that wait for the node's memory budget, and those that hold it.
func (d *diagnosis) memoryBudget() {
	for _, l := range d.AMQP.Budget().Lines() {
		d.found(warning, &adminv1.Finding{Finding: "clients wait for memory for their input",
			Evidence: fmt.Sprintf("waiting: %s; the budget of %d bytes is held by: %s", claims(l.Waiting), l.Share, claims(l.Holding)),
			Remedy:   "if it lasts, let the holders send smaller messages and transactions, close them, or raise memory.limit (docs/quotas.md)"})
	}
}

func claims(list []budget.Claim) string {
	const named = 5
	var parts []string
	for _, c := range list[:min(len(list), named)] {
		parts = append(parts, fmt.Sprintf("%s (%d bytes)", c.Client.Describe(), c.Bytes))
	}
	if len(list) > named {
		parts = append(parts, fmt.Sprintf("and %d more", len(list)-named))
	}
	return strings.Join(parts, ", ")
}
