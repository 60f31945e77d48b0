package mqttstore

import (
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/republish"
)

// tapped is the target that stands for all clean sessions. Their routing.Queue has this ID.
const tapped = 0

// sendTapped passes batch parts to the nodes whose clean sessions subscribe to them now. Those
// refuse nothing, and recognize repetitions by their stamps.
func (e *Engine) sendTapped(round []batchPart) {
	v := e.opts.Routes()
	var out republish.Outgoing
	for _, p := range round {
		for i, r := range p.all {
			if v == nil || v.Exchange(string(r.Exchange)) == nil {
				continue
			}
			pubsub.Stamp(r, e.opts.ID, p.first+uint64(i))
			targets, _ := v.RouteMessage(nil, v.Exchange(string(r.Exchange)), &exchange.Message{Key: r.RoutingKey, Envelope: r.Envelope})
			for _, to := range targets {
				if to.Tapped() {
					out.Add(to, r, i, false)
				}
			}
		}
	}
	receipt := queue.NewReceipt(0, 0)
	for _, part := range out.Parts {
		part.To.Handle.Publish(receipt.Track(&queue.Publication{Block: part.Block}))
	}
	receipt.Wait(e.ctx.Done())
}
