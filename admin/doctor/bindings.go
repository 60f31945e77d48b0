package doctor

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/changes"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// unboundWindow is how long a removed binding is a finding.
const unboundWindow = time.Hour

// removedBindings reports the latest binding that each lasting queue or exchange has lost. No loss
// shows that while the messages reach another queue.
func (d *diagnosis) removedBindings() {
	state := d.Broker.State()
	for v := range state.VHosts() {
		reported := map[[2]string]bool{}
		for _, c := range d.causes.recent(v.Name, changes.Unbound) {
			b := c.Before.(*meta.Binding)
			kind, lasts := destinationOf(state, b)
			key := [2]string{kind, b.Destination}
			if time.Since(c.Time) > unboundWindow || !lasts || reported[key] || boundAgain(state, b) {
				continue
			}
			reported[key] = true
			d.found(info, &adminv1.Finding{Vhost: v.Name, Object: b.Destination,
				Finding:  fmt.Sprintf("%s '%s' has lost a binding from exchange '%s'", kind, b.Destination, b.Source),
				Evidence: fmt.Sprintf("key '%s'; the messages that it misses are not listed as losses if they reach another queue", b.RoutingKey),
				Changes:  d.causes.ofInflow(v.Name, b.DestinationKind, b.Destination).texts(),
				Remedy:   rebindRemedy(state, b)})
		}
	}
}

// destinationOf returns the kind of b's destination, and whether that exists and is meant to stay.
func destinationOf(s *meta.State, b *meta.Binding) (kind string, lasts bool) {
	if b.DestinationKind == meta.ToExchange {
		x := s.Exchange(b.VHost, b.Destination)
		return "exchange", x != nil && x.Durable && !x.AutoDelete
	}
	q := s.Queue(b.VHost, b.Destination)
	return "queue", q != nil && q.Durable && !losses.Temporary(q)
}

// rebindRemedy ends with the command, so that it can be pasted.
func rebindRemedy(s *meta.State, b *meta.Binding) string {
	text := "if that was a mistake, "
	if s.Exchange(b.VHost, b.Source) == nil {
		text += "declare the deleted exchange, and "
	}
	text += fmt.Sprintf("bind it again, adding any arguments that the binding had: brokerctl bindings declare --vhost %s --source %s --destination %s",
		shell.Word(b.VHost), shell.Word(b.Source), shell.Word(b.Destination))
	if b.DestinationKind == meta.ToExchange {
		text += " --destination-type exchange"
	}
	if b.RoutingKey != "" {
		text += " --routing-key " + shell.Word(b.RoutingKey)
	}
	return text
}
