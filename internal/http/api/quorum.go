package api

import (
	"fmt"
	"regexp"
)

// checkElected fails if a quorum queue has no leader, of those in the virtual host and with a name that matches the expression if the path has them.
func checkElected(c *call) (any, error) {
	vhost, one := c.params["vhost"]
	pattern, err := regexp.Compile(c.params["pattern"])
	if err != nil {
		return nil, bad("Invalid pattern: %v", err)
	}
	n, named, led := 0, []*object{}, map[uint64]bool{}
	for g := range c.state().ReplicaGroups() {
		replicas := c.api.Broker.Leaders().Replicas()
		led[g.ID] = !replicas.Quorum(g).Stalled() && replicas.Leader(g.ID) != ""
	}
	for q := range c.state().AllQueues() {
		if q.Group == 0 || led[q.Group] || one && q.VHost != vhost || !pattern.MatchString(q.Name) {
			continue
		}
		n++
		if c.sees(q.VHost) {
			named = append(named, obj("readable_name", fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.VHost), "name", q.Name,
				"virtual_host", q.VHost, "type", "rabbit_quorum_queue"))
		}
	}
	if n > 0 {
		return failed("There are quorum queues without an elected leader", "queues", named)
	}
	return healthy(), nil
}
