package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/release"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// OneLine returns the text of joined errors on one line of bounded length.
func OneLine(err error) string {
	return strings.ReplaceAll(fmt.Sprintf("%.1000v", err), "\n", "; ")
}

// restart reports files on disk with which this node would not start.
func (d *diagnosis) restart() {
	if err := d.StartProblem(); err != nil {
		d.found(warning, &adminv1.Finding{Object: d.Name, Finding: fmt.Sprintf("node '%s' would not start again", d.Name),
			Evidence: d.confided(OneLine(err)),
			Remedy:   "correct the files or their permissions before it stops; until then it runs with what it has read before"})
	}
}

// settings finds the settings that must agree, and do not.
func (d *diagnosis) settings() {
	for key, values := range d.SharedSettings() {
		if key == "amqp.version" && d.wants("amqp_version") && splitBy43(values) {
			continue
		}
		if sides := sidesOf(values); len(sides) > 1 {
			d.found(warning, &adminv1.Finding{Object: key, Finding: fmt.Sprintf("the nodes disagree on %s, so its effect depends on the node", key),
				Evidence: d.confided(key + " is " + strings.Join(sides, "; ")), Remedy: agreeOn(key)})
		}
	}
}

// versions finds nodes that disagree on the switch to RabbitMQ 4.3.
func (d *diagnosis) versions() {
	if values := d.SharedSettings()["amqp.version"]; splitBy43(values) {
		d.found(warning, &adminv1.Finding{Finding: "only some nodes follow RabbitMQ 4.3, so priorities, delivery limits and timeouts depend on the node",
			Evidence: "amqp.version is " + strings.Join(sidesOf(values), "; "), Remedy: agreeOn("amqp.version")})
	}
}

func agreeOn(key string) string {
	remedy := fmt.Sprintf("set %s alike on all nodes, and restart those that change", key)
	if key == "queue.default_type" {
		remedy += "; existing queues keep their type until you convert them (docs/quorum-queues.md#convert-a-queue)"
	}
	return remedy
}

// sidesOf names each value of a setting with the nodes that have it.
func sidesOf(byNode map[string]string) (sides []string) {
	nodes := make(map[string][]string)
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		nodes[byNode[node]] = append(nodes[byNode[node]], node)
	}
	for _, value := range slices.Sorted(maps.Keys(nodes)) {
		sides = append(sides, value+" on "+strings.Join(nodes[value], ", "))
	}
	return sides
}

func splitBy43(versions map[string]string) bool {
	sides := make(map[bool]bool)
	for _, version := range versions {
		sides[release.Rabbit43(version)] = true
	}
	return len(sides) > 1
}
