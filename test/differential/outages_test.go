package differential

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// asset is something that a broker can keep through a fault, or lose.
type asset struct {
	what  string // connection, queue, binding, consumer or message
	name  string
	queue string // empty for the connection of a publisher
	kind  string // of the queue
}

// assets has the traits of each asset, which help to explain its loss.
type assets map[asset][]string

// losses lists what RabbitMQ has kept through a fault and brokerd has not. It leaves out the
// messages, bindings and consumers of a lost queue.
func losses(rabbit, brokerd assets) (list []string) {
	lost := maps.Clone(rabbit)
	maps.DeleteFunc(lost, func(a asset, _ []string) bool { _, kept := brokerd[a]; return kept })
	for a, traits := range lost {
		if _, withQueue := lost[asset{"queue", a.queue, a.queue, a.kind}]; withQueue && a.what != "queue" && a.what != "connection" {
			continue
		}
		list = append(list, fmt.Sprintf("%s %s %s (%s)", a.queue, a.what, a.name, strings.Join(traits, ", ")))
	}
	slices.Sort(list)
	return list
}

func TestLossesAreFound(t *testing.T) {
	queue := asset{"queue", "q", "q", "classic"}
	all := assets{queue: nil, {"message", "m", "q", "classic"}: {"sent during"}}
	for want, got := range map[string][]string{
		"q message m (sent during)": losses(all, assets{queue: nil}),
		"q queue q ()":              losses(all, assets{}),
		"":                          losses(assets{queue: nil}, all),
	} {
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
