package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// A sender publishes a batch on one connection, and waits for the answers. It reports each of them,
// with the message's index.
type sender func(batch []*publish, answer func(int, outcome)) error

// A publisher sends batches through one node after the other.
type publisher struct {
	client
	serial  int
	pending []*publish // what it sends again, where the broker promises to drop duplicates

	// The state of a persistent MQTT session.
	connected  bool
	unreleased map[uint16]bool
}

const (
	batchPause   = 1400 * time.Millisecond // at most
	backlogBatch = 300
	// repeatedTx bounds a transaction that is sent again. One that does not fit its queue fails each
	// time, and would use up the rate quota.
	repeatedTx = 20
)

func (p *publisher) run() {
	dial := map[part]func(*socket) (sender, error){
		publish091: p.dial091, publishTx: p.dialTx, publish10: p.dial10, publishSTOMP: p.dialSTOMP,
		publishQoS1: p.dialMQTT, publishQoS2: p.dialMQTT, publishStream: p.dialStream,
	}[p.kind]
	p.reconnect(p.publishing, func(s *socket, c *connection) error {
		send, err := dial(s)
		for err == nil && p.rng.IntN(40) > 0 && pause(p.publishing, p.lullLeft()+upTo(p.rng, batchPause)) {
			err = p.sendBatch(send, c)
		}
		return err
	})
}

func (p *publisher) sendBatch(send sender, c *connection) error {
	batch, later := p.pending, []*publish(nil)
	if len(batch) == 0 {
		batch = p.newBatch()
	} else if p.kind == publishTx && len(batch) > repeatedTx {
		batch, later = batch[:repeatedTx], batch[repeatedTx:]
	}
	for _, m := range batch {
		m.span, m.by = p.begin(), c
	}
	p.locked(func() { p.lane.publishes = append(p.lane.publishes, batch...) })
	err := send(batch, func(i int, o outcome) {
		p.locked(func() { batch[i].to, batch[i].outcome = p.now(), o })
	})
	p.pending = nil
	for _, m := range batch {
		if p.repeats(m) {
			p.pending = append(p.pending, &publish{message: m.message, serial: m.serial})
		}
	}
	p.pending = append(p.pending, later...)
	return err
}

// choosesExchange reports whether a publisher's protocol can name the entry exchange.
func choosesExchange(kind part) bool {
	return parts{publish091, publishTx, publish10, publishSTOMP}.has(kind)
}

func (p *publisher) repeats(m *publish) bool {
	switch {
	case p.kind == publishQoS2:
		return m.outcome == open
	case p.kind == publishStream, p.lane.has(dedupQueue), p.lane.has(dedupExchange) && choosesExchange(p.kind):
		return m.outcome != confirmed || p.rng.IntN(10) == 0
	}
	return false
}

func (p *publisher) newBatch() []*publish {
	size := 1 + p.rng.IntN(5)
	if p.serial == 0 && p.lane.has(backlog) {
		size = backlogBatch
	}
	batch := make([]*publish, size)
	for i := range batch {
		p.serial++
		batch[i] = &publish{message: p.newMessage(p.rng), serial: p.serial}
	}
	return batch
}

func (p *publisher) newMessage(rng *rand.Rand) message {
	oneIn := func(n int, feature part) bool { return rng.IntN(n) == 0 && p.lane.has(feature) }
	m := message{id: fmt.Sprint(p.name, "#", p.serial), size: rng.IntN(200), key: fmt.Sprint(keyPrefix, rng.IntN(groupCount))}
	if oneIn(20, mediumBodies) {
		m.size = 1 << (10 + m.size%8)
	}
	if p.lane.has(largeBodies) && (p.serial == 8 || p.serial == 40) {
		m.size = 1<<20 + m.size
	}
	if oneIn(10, unroutable) && p.kind != publishStream {
		m.key = strayKey
	}
	if oneIn(4, messageTTL) {
		m.ttl = lifetime
	}
	if oneIn(3, priorities) && choosesExchange(p.kind) {
		m.priority = 2
	}
	if oneIn(2, delays) && choosesExchange(p.kind) {
		m.delay = delayTime
	}
	return m
}
