package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster"
)

// sparingLetters returns remedy, unless the queue gets dead letters, which may have no other copy.
func (d *diagnosis) sparingLetters(vhost, queue, remedy string) string {
	if d.letterSources[vhost] == nil {
		s, sources, seen := d.Broker.State(), map[string]string{}, map[cluster.LetterRoute]bool{}
		for q := range s.QueuesIn(vhost) {
			if route, ok := cluster.LetterRouteOf(new(d.settings(q))); ok && !seen[route] {
				seen[route] = true
				for _, target := range route.Queues(s, d.Broker.Policies(vhost), vhost) {
					sources[target] = q.Name
				}
			}
		}
		d.letterSources[vhost] = sources
	}
	if source, ok := d.letterSources[vhost][queue]; ok {
		return fmt.Sprintf("it gets the dead letters of queue '%s': start a consumer, or read them (brokerctl queues peek) and send them back (brokerctl queues redrive)", source)
	}
	return remedy
}
