package metrics

import (
	"cmp"
	"slices"
)

// DelayingExchange is an exchange whose delayed messages this node leads.
type DelayingExchange struct {
	VHost, Name string
	Messages    int
}

const delayedHelp = "Messages that wait in a delaying exchange, on the node that leads them."

var perDelayingExchange = []series[int]{
	{"exchange_metrics", "brokerd_exchange_messages_delayed", delayedHelp, func(n *int) float64 { return float64(*n) }},
}

func sumDelayed(list []DelayingExchange) (n float64) {
	for _, x := range list {
		n += float64(x.Messages)
	}
	return n
}

// writeDelaying writes the backlogs of delaying exchanges, and returns how many it left out.
func (v *view) writeDelaying() (leftOut int) {
	byName := func(a, b DelayingExchange) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	}
	return writeTable(v, perDelayingExchange, func(add func(int, ...string)) {
		for _, x := range slices.SortedFunc(slices.Values(v.node.Delaying), byName) {
			if v.wantsVHost(x.VHost) {
				add(x.Messages, "exchange", x.Name, "vhost", x.VHost)
			}
		}
	})
}
