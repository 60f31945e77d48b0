package pubsub

import (
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// keptOverhead is about how many bytes a kept block needs beside its messages.
const keptOverhead = 384

// linger ends the publishers' wait for an outlet whose link l is lost. While the node is awaited, the
// outlet goes on collecting messages, until they exceed its share of the memory. awaited is when
// that was last so: the feed may take longer to return than the node.
func (o *outlet) linger(l *link, awaited time.Time) {
	h := o.hub
	if h.opts.Awaits != nil && h.opts.Awaits(o.node) {
		awaited = time.Now()
	}
	var done []*queue.Publication
	defer func() { confirm(done...) }()
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.link != l {
		return
	}
	if time.Since(awaited) > outletGrace || len(o.branches) == 0 || h.closing.Load() || h.life.Err() != nil {
		done = o.drop()
		h.moved.Wake()
		return
	}
	o.mu.Lock()
	if !o.lingers {
		o.lingers, o.room = true, h.dispatcher.ceiling/2/len(h.outlets)
		for n, b := range o.blocks {
			done = append(done, b.Publication)
			o.keep(n, b)
		}
	}
	full := o.room < 0
	o.mu.Unlock()
	if full {
		h.opts.Logger.Warn("too many messages wait for the clean MQTT sessions of a silent node, and are dropped", "node", h.opts.NodeName(o.node))
		o.drop()
		return
	}
	time.AfterFunc(silenceCheck, func() { o.linger(l, awaited) })
}

// keep stores the messages of b without their publisher, whom the caller confirms. mu is held.
func (o *outlet) keep(number uint64, b outgoing) {
	o.blocks[number] = outgoing{b.exchange, &queue.Publication{Block: b.Block}}
	o.room -= b.Block.Size() + keptOverhead
}

// resume ends the lingering, and reports whether the outlet has kept all messages.
func (o *outlet) resume() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lingers = false
	return o.room >= 0
}
