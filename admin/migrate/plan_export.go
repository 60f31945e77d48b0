package migrate

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
)

// completeExport mends the exports of RabbitMQ 4.2.9, 4.3.3 and later by the survey. They lack the
// internal exchanges, and have the bindings of exclusive queues without these queues.
func (p *plan) completeExport() {
	exchanges, queues := make(map[name]bool), make(map[name]bool)
	for _, e := range p.entries["exchanges"] {
		exchanges[e.name] = true
	}
	for _, e := range p.entries["queues"] {
		queues[e.name] = true
	}
	for n, x := range p.there.exchanges {
		builtIn := strings.HasPrefix(n.Name, "amq.")
		if !x.Internal || exchanges[n] || builtIn || isOwn(n.Name) || !p.spec.chosen(n.VHost) {
			continue
		}
		raw, _ := json.Marshal(map[string]any{"vhost": n.VHost, "name": n.Name, "type": x.Type, "durable": x.Durable, // all of it has come as JSON
			"auto_delete": x.AutoDelete, "internal": true, "arguments": json.RawMessage(definitions.SortedJSON(x.Arguments))})
		p.entries["exchanges"] = append(p.entries["exchanges"], entry{name: n, raw: raw})
	}
	p.entries["bindings"] = slices.DeleteFunc(p.entries["bindings"], func(e entry) bool {
		return e.To == "queue" && !queues[name{e.VHost, e.Destination}]
	})
}
