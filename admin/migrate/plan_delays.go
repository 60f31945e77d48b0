package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// remarks holds the objects that share a note.
type remarks map[string][]string

func (r remarks) add(applies bool, object any, note string) {
	if applies {
		r[note] = append(r[note], fmt.Sprint(object))
	}
}

// noteAll adds a line for each remark, with so many objects at most.
func (p *plan) noteAll(r remarks, most int) {
	for _, note := range slices.Sorted(maps.Keys(r)) {
		p.note("%s: %s", note, strings.Join(shorten(r[note], most), ", "))
	}
}

// delays returns what holds a transfer back in either direction.
func (p *plan) delays(local *survey, from side) remarks {
	r, surveys := remarks{}, [2]*survey{there: p.there, here: local}
	for _, at := range sides {
		for _, node := range surveys[at].down {
			r.add(true, node, fmt.Sprintf("the queues of a node that is down at %s wait for it", at))
		}
	}
	for _, node := range p.there.alarmed {
		r.add(true, node, "no message moves to RabbitMQ while it has a memory or disk alarm")
	}
	for n, q := range surveys[from].queues {
		if !p.spec.chosen(n.VHost) || q.standIn() || q.stream() {
			continue
		}
		r.add(q.down, n, fmt.Sprintf("messages stay at %s while their queue is unavailable", from))
		if to := surveys[from.other()].queues[n]; to != nil {
			tooMany := to.maxLength >= 0 && to.ready+q.messages > to.maxLength
			tooLarge := to.maxBytes >= 0 && to.bytes+q.bytes > to.maxBytes
			r.add(tooMany || tooLarge, n, fmt.Sprintf("messages beyond the length limit at %s wait until consumers make room", from.other()))
		}
	}
	return r
}

// reviewDelays names what holds back the messages of RabbitMQ.
func (p *plan) reviewDelays(b *cluster.Broker, local *survey) {
	r := p.delays(local, there)
	for n, q := range p.there.queues {
		if !p.spec.chosen(n.VHost) {
			continue
		}
		r.add(q.countsReturns() && q.deliveryLimit == 0, n,
			"with a delivery limit of 0, messages move one at a time, and RabbitMQ discards one whose reading breaks, so raise the limit first")
		r.add(q.countsReturns() && q.deliveryLimit > 0 && q.deliveryLimit <= roundCost, n,
			"with a delivery limit of 1 or 2, a single broken reading can stop the transfer, so raise the limit first")
		existing := b.State().Queue(n.VHost, n.Name)
		r.add(existing != nil && existing.Paused, n, "a queue that is paused here delivers no moved message until you resume it")
	}
	for n, count := range p.there.delayed {
		r.add(count > 0 && p.spec.chosen(n.VHost), n, "delayed messages stay in their exchange at RabbitMQ until they are due")
	}
	for _, vhost := range p.spec.VHosts {
		limits := b.VHostLimits(vhost).Binding()
		for _, quota := range []cluster.Limit{cluster.MaxPublishRate, cluster.MaxPublishBytesRate, cluster.MaxStoredBytes} {
			_, set := limits[quota]
			r.add(set, "vhost '"+vhost+"'", fmt.Sprintf("the quota %s here also holds back the messages that move", quota))
		}
	}
	p.noteAll(r, maxSentences)
}

// reviewDelays names what holds back the messages of this cluster.
func (p *backPlan) reviewDelays(b *cluster.Broker) {
	r := p.delays(p.here, here)
	for n, q := range p.here.queues {
		r.add(q.throttled && q.AutoDelete, n, slowRate)
		r.add(q.grouped, n, "a message group that a consumer here is working on holds back its further messages")
		r.add(q.messages > q.ready+q.unacked, n, "messages that wait for a retry or for their dead-letter queue move only after that")
		r.add(q.retries() && !p.spec.RestartDelays, n, "messages in retry queues wait here until they expire, unless you add --restart-delays")
		r.add(q.singleActive() && q.consumers > 0, n, soleConsumer)
		r.add(q.private() && q.messages > 0, n, "the messages of exclusive and server-named queues do not move, so consume them")
	}
	for _, c := range p.consumers {
		r.add(c.GetExclusive() && p.spec.chosen(c.GetVhost()), name{c.GetVhost(), c.GetQueue()}, soleConsumer)
	}
	for _, n := range p.here.parked {
		r.add(true, n, "messages in the vhost "+meta.ParkingVHost+" wait until their link has forwarded them")
	}
	for _, vhost := range p.spec.VHosts {
		_, limited := b.VHostLimits(vhost).Binding()[cluster.MaxConnections]
		r.add(limited, "vhost '"+vhost+"'", "max-connections must leave room for a few connections at RabbitMQ, and here for one for each queue in use")
	}
	p.noteAll(r, maxSentences)
}

// slowRate applies because an auto-delete queue is read with basic.get, which always obeys the rate.
const slowRate = "max-delivery-rate holds back the messages of an auto-delete queue, so lift it once the consumers here have stopped"

const soleConsumer = "a single active or exclusive consumer holds back the messages of its queue until it stops here"
