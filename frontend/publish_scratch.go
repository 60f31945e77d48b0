package frontend

import (
	"unsafe"

	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/scratch"
)

// A publisher's buffers grow with its largest message and its widest route. Any flush may be its
// last for days, so it then gives large ones to a pool, and takes some back for its next message.

// keptBuffers is how many bytes of buffers a publisher keeps between two messages.
const keptBuffers = 1 << 10

// publishScratch are the buffers of a Publisher. They are empty, and refer to nothing.
type publishScratch struct {
	body, properties   []byte
	unstamped, stamped []byte
	pending            []pendingBlock
	byQueue            map[*routing.Queue]int
	targets            []*routing.Queue
	slots              []int
}

var spareBuffers scratch.Pool[publishScratch]

// bufferBytes returns the size of the buffers that no budget counts.
func (p *Publisher) bufferBytes() int {
	n := cap(p.props.raw) + cap(p.props.keys)*int(unsafe.Sizeof([]byte{}))
	n += cap(p.pending)*int(unsafe.Sizeof(pendingBlock{})) + cap(p.route.targets)*int(unsafe.Sizeof(p))
	if p.reserved == 0 {
		n += cap(p.own)
	}
	return n
}

// rest follows a flush.
func (p *Publisher) rest() {
	switch n := p.bufferBytes(); {
	case n <= keptBuffers:
	case p.receiving:
		p.chargeUnfinished(n)
	case len(p.pending) == 0:
		p.giveBuffers()
	}
}

func (p *Publisher) giveBuffers() {
	r := &p.route
	clear(r.targets[:cap(r.targets)])
	b := publishScratch{body: p.own[:0], properties: p.props.raw[:0], pending: p.pending, byQueue: p.byQueue,
		targets: r.targets[:0], slots: r.slots[:0]}
	if s := p.stamper; s != nil {
		b.unstamped, b.stamped = s.in[:0], s.out[:0]
		s.at, s.in, s.out = 0, nil, nil
	}
	p.own, p.props, p.pending, p.byQueue = nil, propsMemo{}, nil, nil
	r.vhost, r.targets, r.to, r.slots = nil, nil, nil, nil
	p.gaveBuffers = true
	spareBuffers.Put(b)
}

// takeBuffers precedes the first message after giveBuffers.
func (p *Publisher) takeBuffers() {
	b := spareBuffers.Get()
	p.own, p.props.raw, p.pending, p.byQueue = b.body, b.properties, b.pending, b.byQueue
	p.route.targets, p.route.slots = b.targets, b.slots
	if s := p.stamper; s != nil {
		s.in, s.out = b.unstamped, b.stamped
	}
	p.gaveBuffers = false
}

// In AMQP 0-9-1, each channel can stop in the middle of a message, and needs its buffers meanwhile.
// Most reads of a busy connection end like that, so its first such message is not charged.

// maxUnfinished is how many such messages a connection may have once its vhost has used up its share.
const maxUnfinished = 32

// unfinished describes a message that a flush has interrupted.
type unfinished struct {
	rank    int32 // among those of the connection at that time, from 1; 0 if there is none
	charged int32 // bytes
}

func (p *Publisher) chargeUnfinished(bytes int) {
	u := &p.unfinished
	if u.rank == 0 {
		u.rank = p.c.unfinished.Add(1)
	}
	if u.rank == 1 || bytes == int(u.charged) {
		return
	}
	p.c.Cluster.Charge(bytes - int(u.charged))
	u.charged = int32(bytes)
	if u.rank <= maxUnfinished {
		return
	}
	if err := p.c.Cluster.CheckShare("unfinished message"); err != nil {
		p.ch.owner.Fail(err)
	}
}

func (p *Publisher) endUnfinished() {
	p.c.unfinished.Add(-1)
	p.c.Cluster.Charge(-int(p.unfinished.charged))
	p.unfinished = unfinished{}
}
