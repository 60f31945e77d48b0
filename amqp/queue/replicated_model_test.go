package queue

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestReplicatedModel has nodes with clients use a replicated queue while its leader changes and
// links break. A node keeps what it has sent until it has the answer, and sends it again; its
// clients keep what they were given.
func TestReplicatedModel(t *testing.T) {
	t.Parallel()
	settings := func(change func(*Settings)) *Settings {
		s := NoSettings
		change(&s)
		return &s
	}
	for _, v := range []struct {
		name   string
		memory func() *Memory
		o      Options
	}{
		{"plain", func() *Memory { return NewMemory(0, 0) }, Options{}},
		{"priorities", func() *Memory { return NewMemory(0, 0) }, Options{MaxPriority: 2}},
		{"tiny memory", tiny, Options{MaxPriority: 1}},
		{"refusals", tiny, Options{MaxPriority: 2, Settings: *settings(func(s *Settings) { s.MaxLength, s.Overflow = 5, RejectPublish })}},
		{"requeue to the back", tiny, Options{MaxPriority: 1, Settings: *settings(func(s *Settings) { s.RequeueToBack = true })}},
		{"two priorities", tiny, Options{MaxPriority: 1, TwoPriorities: true, Settings: *settings(func(s *Settings) { s.RequeueToBack = true })}},
		{"single active", tiny, Options{SingleActive: true}},
		{"retries", tiny, Options{MaxPriority: 1, Settings: *settings(func(s *Settings) { s.Retry = Retry{Failed: true, Returned: true, Min: 100, Max: 100} })}},
	} {
		t.Run(v.name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				w := newCluster(t, v.o, v.memory())
				t.Repeat(map[string]func(*rapid.T){
					"advance":    func(t *rapid.T) { settled(w.q); w.clock.Add(rapid.Int64Range(0, 60).Draw(t, "ms")) },
					"":           func(*rapid.T) { w.check() },
					"publish":    w.doPublish,
					"publish2":   w.doPublish,
					"consume":    w.doConsume,
					"get":        w.doGet,
					"settle":     w.doSettle,
					"settle2":    w.doSettle,
					"cancel":     w.doCancel,
					"purge":      w.doPurge,
					"commit":     func(t *rapid.T) { w.log.claim(rapid.IntRange(0, 9).Draw(t, "claim")); w.finish(t) },
					"commit all": func(*rapid.T) { w.log.flush(w.q) },
					"bitmaps":    func(*rapid.T) { w.q.call(w.q.log.flushAcked) },
					"trim":       func(*rapid.T) { w.mem.Trim() },
					"failover":   w.doFailover,
					"cut":        w.doCut,
				})
				w.drain()
			})
		})
	}
}

// clusterMessage is a message as the test knows it.
type clusterMessage struct {
	id     uint64
	node   *clusterNode
	sub    int
	offset uint64         // 0: not known yet
	seen   bool           // by a client
	before bool           // what seen was before the last delivery
	holder *clusterClient // by the engine's knowledge
	// settled says that it was settled or purged, or may have been. gone is the same for certain,
	// by this engine, and over once that is committed.
	settled, gone, over bool
	safe, refused       bool  // its publisher was told so
	due                 int64 // it was returned, and waits until then
	lent                int64 // what due was before a claim; it holds again if the message never reaches the client
}

// clusterNode is a node with clients.
type clusterNode struct {
	w       *cluster
	number  uint64
	next    uint64                // number of the next publication
	through uint64                // the next number to be sent to this leader follows, or those between need not be sent
	sent    []*clusterPublication // not answered, in order
	clients []*clusterClient
	away    bool // it has no link to the leader
}

// clusterPublication is what was published at once.
type clusterPublication struct {
	first uint64
	list  []*clusterMessage
	try   int // counts the attempts
	done  bool
}

// clusterClient is a consumer, or what gets messages with Get.
type clusterClient struct {
	Consumer
	node *clusterNode
	gets bool
	held []*clusterMessage // in the order of delivery
}

// cluster is the nodes and the queue.
type cluster struct {
	t   *rapid.T
	o   Options
	mem *Memory
	log *epochLog
	q   *Queue

	clock *clockAt

	mu       sync.Mutex
	msgs     []*clusterMessage // by id
	nodes    []*clusterNode
	last     map[string]uint64 // highest id that was delivered for the first time, by publisher and priority
	draining bool
	failures []string
}

func newCluster(t *rapid.T, o Options, m *Memory) *cluster {
	w := &cluster{t: t, o: o, mem: m, log: newEpochLog(), last: map[string]uint64{}, clock: newClock(1_000_000)}
	w.o.Now = w.clock.now
	for i := range 3 {
		w.nodes = append(w.nodes, &clusterNode{w: w, number: uint64(i), next: 1})
	}
	w.lead()
	w.q.Begin()
	return w
}

// lead starts the next engine.
func (w *cluster) lead() {
	o := w.o
	o.ID, o.Name, o.Replicated, o.Log, o.Memory, o.Recovered = 7, "model", true, w.log, w.mem, w.log.recovered(false)
	w.q = New(o)
}

func (w *cluster) failf(format string, args ...any) {
	w.failures = append(w.failures, fmt.Sprintf(format, args...))
}

func (w *cluster) check() {
	settled(w.q)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failures) > 0 {
		w.t.Fatalf("%d failures, first: %s", len(w.failures), w.failures[0])
	}
	s := w.q.Counters()
	held, delayed := 0, 0
	for _, m := range w.msgs {
		if m.holder != nil {
			held++
		} else if m.due > w.clock.now() {
			delayed++
		}
	}
	if s.Unacked != held || s.Delayed != delayed {
		w.t.Fatalf("%d messages unacknowledged and %d delayed, want %d and %d", s.Unacked, s.Delayed, held, delayed)
	}
}

func (w *cluster) finish(t *rapid.T) {
	if rapid.IntRange(0, 2).Draw(t, "finish") > 0 {
		w.log.finish()
	}
}

func (w *cluster) node(t *rapid.T) *clusterNode {
	return w.nodes[rapid.IntRange(0, len(w.nodes)-1).Draw(t, "node")]
}

func (w *cluster) doPublish(t *rapid.T) {
	n := w.node(t)
	for range rapid.IntRange(1, 5).Draw(t, "publications") {
		p := &clusterPublication{first: n.next}
		w.mu.Lock()
		for range rapid.IntRange(1, 6).Draw(t, "messages") {
			m := &clusterMessage{id: uint64(len(w.msgs)) + 1, node: n, sub: rapid.IntRange(0, int(w.o.MaxPriority)).Draw(t, "priority")}
			w.msgs, p.list = append(w.msgs, m), append(p.list, m)
			n.next++
		}
		n.sent = append(n.sent, p)
		w.mu.Unlock()
		if !n.away {
			n.send(p)
		}
	}
}

// send gives p to the leader, maybe once more.
func (n *clusterNode) send(p *clusterPublication) {
	w := n.w
	w.mu.Lock()
	p.try++
	try := p.try
	open := p.first // others may have had their answers meanwhile
	for _, o := range n.sent {
		open = min(open, o.first)
	}
	n.through = max(n.through, open-1)
	pub := &Publication{Origin: &Origin{Publisher: true, Queue: n.number, Run: n.number + 1, First: p.first, Open: open, Missing: p.first - n.through - 1}}
	n.through = p.first + uint64(len(p.list)) - 1
	for _, m := range p.list {
		r := rec(m.id, 8+int(m.id%5)*900, m.id%3 == 0)
		if r.Priority = uint8(m.sub); w.o.TwoPriorities {
			r.Priority *= highPriority
		}
		pub.Block.Append(r)
	}
	w.mu.Unlock()
	pub.Batch = &Batch{First: 1, Last: uint64(len(p.list)), Complete: func(b *Batch) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if p.try != try || n.away || b.Lost() {
			return // it is sent again
		}
		if b.Unstored() {
			w.failf("publication %d of node %d was not stored", p.first, n.number)
		}
		for i, m := range p.list {
			m.refused = slices.Contains(b.Refused(), uint64(i)+1)
			m.safe = !m.refused
		}
		p.done = true
		n.sent = slices.DeleteFunc(n.sent, func(o *clusterPublication) bool { return o == p })
	}}
	pub.Batch.Add()
	w.q.Publish(pub)
}

func (w *cluster) doConsume(t *rapid.T) {
	n := w.node(t)
	if n.away {
		return
	}
	c := &clusterClient{node: n}
	c.Receiver, c.Prefetch = c, rapid.SampledFrom([]int{1, 5, 50}).Draw(t, "prefetch")
	c.Priority = rapid.Int32Range(0, 2).Draw(t, "priority")
	w.mu.Lock()
	n.clients = append(n.clients, c)
	w.mu.Unlock()
	if err := w.q.Consume(&c.Consumer); err != nil {
		t.Fatal(err)
	}
}

// Reserve implements Receiver.
func (c *clusterClient) Reserve(_ *Consumer, n int) int { return n }

// Unreserve implements Receiver.
func (c *clusterClient) Unreserve(*Consumer, int) {}

// Flush implements Receiver.
func (c *clusterClient) Flush(*Consumer, bool) {}

// Cancelled implements Receiver. It is for links: a client whose leader is none any more waits for
// the next one.
func (c *clusterClient) Cancelled(*Consumer) {}

// Deliver implements Receiver.
func (c *clusterClient) Deliver(_ *Consumer, pieces []Piece) {
	c.node.w.mu.Lock()
	defer c.node.w.mu.Unlock()
	for _, p := range pieces {
		c.take(p)
	}
}

// take checks what a client was given.
func (c *clusterClient) take(p Piece) {
	w := c.node.w
	for i, id := range ids(p) {
		m, off := w.msgs[id-1], p.First+uint64(i)
		key := fmt.Sprint(m.node.number, m.sub)
		switch {
		case !w.log.committed(off):
			w.failf("message %d delivered, the log has not committed it", id)
		case m.offset != 0 && m.offset != off:
			w.failf("message %d delivered from offset %d, was at %d: it was taken twice", id, off, m.offset)
		case m.holder != nil:
			w.failf("message %d delivered, a client has it", id)
		case m.due > w.clock.now():
			w.failf("message %d delivered %d ms early", id, m.due-w.clock.now())
		case m.gone || m.over:
			w.failf("message %d delivered, it was settled (for good: %v)", id, m.over)
		case m.refused:
			w.failf("message %d delivered, it was refused", id)
		case m.seen && !p.Redelivered:
			w.failf("message %d delivered again without the flag", id)
		case !p.Redelivered && id < w.last[key]:
			w.failf("message %d delivered for the first time after %d", id, w.last[key])
		case c.node.away:
			w.failf("delivery to a node that is cut off")
		}
		if !p.Redelivered || w.draining && !w.o.Settings.RequeueToBack {
			w.last[key] = id
		}
		m.offset, m.before, m.seen, m.holder, m.settled, m.lent = off, m.seen, true, c, false, 0
		c.held = append(c.held, m)
	}
}

func (w *cluster) doGet(t *rapid.T) {
	n := w.node(t)
	if n.away {
		return
	}
	i := slices.IndexFunc(n.clients, func(c *clusterClient) bool { return c.gets })
	if i < 0 {
		i = len(n.clients)
		n.clients = append(n.clients, &clusterClient{node: n, gets: true})
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if p, _, ok, err := w.q.Get(false); err != nil {
			w.mu.Lock()
			w.failf("get: %v", err)
			w.mu.Unlock()
		} else if ok {
			n.clients[i].Deliver(nil, []Piece{p})
		}
	}()
	for {
		settled(w.q)
		select {
		case <-done:
			return
		default:
			w.log.flush(w.q)
		}
	}
}

func (w *cluster) doSettle(t *rapid.T) {
	n := w.node(t)
	if n.away || len(n.clients) == 0 {
		return
	}
	c := n.clients[rapid.IntRange(0, len(n.clients)-1).Draw(t, "client")]
	outcome := rapid.SampledFrom([]Outcome{Ack, Ack, Drop, Requeue, Release, Return}).Draw(t, "outcome")
	w.mu.Lock()
	if len(c.held) == 0 {
		w.mu.Unlock()
		return
	}
	var list []*clusterMessage
	from := rapid.IntRange(0, len(c.held)-1).Draw(t, "from")
	if outcome == Return { // what a client has not seen is the end
		list, c.held = c.held[from:], slices.Clone(c.held[:from])
	} else {
		step := rapid.IntRange(1, 3).Draw(t, "step")
		var rest []*clusterMessage
		for i, m := range c.held {
			if i >= from && (i-from)%step == 0 {
				list = append(list, m)
			} else {
				rest = append(rest, m)
			}
		}
		c.held = rest
	}
	w.mu.Unlock()
	w.settle(c, list, outcome)
}

// settle settles list, which c holds no more.
func (w *cluster) settle(c *clusterClient, list []*clusterMessage, outcome Outcome) {
	w.mu.Lock()
	s := &Settlement{Outcome: outcome, Ranges: offsets(list)}
	if !c.gets {
		s.Consumer = &c.Consumer
	}
	for _, m := range list {
		if m.holder, m.due = nil, 0; w.o.Settings.Retry.delays(outcome) {
			m.due = w.clock.now() + w.o.Settings.Retry.Min
		}
		switch outcome {
		case Ack, Drop:
			m.settled, m.gone = true, true
		case Return:
			m.seen, m.due = m.before, m.lent
			if key := fmt.Sprint(m.node.number, m.sub); !m.seen {
				w.last[key] = min(w.last[key], m.id-1)
			}
		}
	}
	if outcome == Ack && len(list)%2 == 0 {
		failed := false
		s.Failed = func(error) { failed = true }
		s.Done = func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, m := range list {
				m.over = m.over || !failed
			}
		}
	}
	w.mu.Unlock()
	w.q.Settle(s)
}

// offsets returns where the messages are.
func offsets(list []*clusterMessage) (ranges []Range) {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b *clusterMessage) int { return int(int64(a.offset - b.offset)) })
	for _, m := range list {
		ranges = appendRange(ranges, Range{m.offset, m.offset})
	}
	return ranges
}

func (w *cluster) doCancel(t *rapid.T) {
	n := w.node(t)
	if n.away || len(n.clients) == 0 {
		return
	}
	i := rapid.IntRange(0, len(n.clients)-1).Draw(t, "client")
	c := n.clients[i]
	if !c.gets {
		w.q.Cancel(&c.Consumer)
	}
	n.clients = slices.Delete(n.clients, i, i+1)
	if len(c.held) > 0 {
		w.settle(c, c.held, Requeue)
	}
}

func (w *cluster) doPurge(t *rapid.T) {
	if rapid.IntRange(0, 3).Draw(t, "really") > 0 {
		return
	}
	w.log.flush(w.q) // so that the test knows what there is
	var purged []*clusterMessage
	w.mu.Lock()
	for _, m := range w.msgs {
		if m.safe && m.holder == nil && !m.settled {
			purged = append(purged, m)
		}
	}
	w.mu.Unlock()
	n, err := w.q.purgeThen(func(err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, m := range purged {
			m.over = m.over || err == nil
		}
	})
	if err != nil || n < len(purged) {
		t.Fatalf("purged %d messages, %v; want %d at least", n, err, len(purged))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.msgs {
		if m.holder == nil {
			m.due = 0
			m.settled, m.gone = true, m.gone || m.safe || m.seen
		}
	}
}

// doCut has a node lose its link to the leader, or find it again.
func (w *cluster) doCut(t *rapid.T) {
	if n := w.node(t); n.away {
		n.comeBack()
	} else {
		n.goAway()
	}
}

// goAway has n lose its link. The leader requeues what its clients hold.
func (n *clusterNode) goAway() {
	w := n.w
	for _, c := range n.clients {
		if !c.gets {
			c.Lost.Store(true)
			w.q.Cancel(&c.Consumer)
		}
	}
	w.mu.Lock()
	n.away = true
	w.mu.Unlock()
	for _, c := range n.clients {
		settled(w.q)
		if len(c.held) > 0 {
			w.settle(c, c.held, Requeue)
		}
	}
}

// comeBack has n attach its clients, and send what was not answered.
func (n *clusterNode) comeBack() {
	n.w.mu.Lock()
	n.away = false
	n.w.mu.Unlock()
	n.attach()
	n.sendAgain()
}

// attach brings back the clients of a node with what they hold.
func (n *clusterNode) attach() {
	w := n.w
	for i, c := range n.clients {
		settled(w.q) // the one before may have been given what c holds
		w.mu.Lock()
		held := offsets(c.held)
		next := &clusterClient{node: n, gets: c.gets, held: c.held}
		next.Receiver, next.Prefetch, next.Returning, next.Held = next, c.Prefetch, true, held
		n.clients[i], next.Priority = next, c.Priority
		// The engine may deliver before Consume returns, so what the test expects of the claim
		// counts before.
		var want []Range
		kept := next.held[:0:0]
		for _, m := range next.held {
			if m.holder == nil && !m.gone {
				m.holder, m.due, m.lent = next, 0, m.due
				kept = append(kept, m)
			}
		}
		for _, r := range held {
			for off := r.First; off <= r.Last; off++ {
				if !slices.ContainsFunc(kept, func(m *clusterMessage) bool { return m.offset == off }) {
					want = appendRange(want, Range{off, off})
				}
			}
		}
		next.held = kept
		w.mu.Unlock()
		var void []Range
		var err error
		if c.gets {
			void, _, err = w.q.Claim(held)
		} else {
			err = w.q.Consume(&next.Consumer)
			void = next.Void
		}
		if err != nil {
			w.t.Fatal(err)
		}
		if !slices.Equal(void, want) {
			w.t.Fatalf("claimed %v, %v is void, want %v", held, void, want)
		}
	}
}

// sendAgain sends what was not answered.
func (n *clusterNode) sendAgain() {
	n.w.mu.Lock()
	sent := slices.Clone(n.sent)
	n.through = 0
	n.w.mu.Unlock()
	for _, p := range sent {
		n.send(p)
	}
}

// doFailover has another engine lead the queue, with what was committed.
func (w *cluster) doFailover(t *rapid.T) {
	old := w.q
	w.log.claim(rapid.IntRange(0, 5).Draw(t, "claimed"))
	first := rapid.Bool().Draw(t, "steps down first")
	if first {
		old.StepDown()
	}
	w.log = w.log.end(rapid.IntRange(0, 9).Draw(t, "unheard"))
	if !first {
		old.StepDown()
	}
	settled(old)
	w.mu.Lock()
	for _, m := range w.msgs {
		m.holder = nil
		m.gone = false // what was not committed may come back
	}
	if n := w.mem.Resident(); n != 0 {
		w.failf("%d bytes resident after the end of an epoch", n)
	}
	w.mu.Unlock()
	w.refind()
	w.lead()
	var late []*clusterNode
	for _, i := range rapid.Permutation([]int{0, 1, 2}).Draw(t, "order") {
		n := w.nodes[i]
		if n.away {
			continue
		}
		switch rapid.IntRange(0, 4).Draw(t, "how") {
		case 0:
			w.mu.Lock()
			n.away = true
			w.mu.Unlock()
			late = append(late, n)
			continue
		case 1: // and once more
			n.comeBack()
			n.goAway()
		}
		n.comeBack()
	}
	w.check()
	w.q.Begin()
	settled(w.q)
	for _, n := range late {
		n.comeBack()
	}
}

// refind notes which messages the log still has, and that none is there twice.
func (w *cluster) refind() {
	r := w.log.recovered(false)
	w.mu.Lock()
	defer w.mu.Unlock()
	found := map[uint64]bool{}
	due := map[uint64]int64{} // by offset
	for _, d := range r.Blocks {
		for _, word := range r.Gone[d.Base][min(int(d.Count+63)/64, len(r.Gone[d.Base])):] {
			if t := retryTime(word &^ retryWord); word&retryWord != 0 {
				due[d.Base+uint64(t.index())] = t.at()
			}
		}
		_, records, err := block.ParseStored(w.log.blocks[d])
		if err != nil || d.Persistent != d.Count {
			w.failf("block %+v: %v", d, err)
			return
		}
		for i := range d.Count {
			var rc block.Record
			size, _ := block.Parse(records, nil, &rc)
			records = records[size:]
			if bitset(r.Gone[d.Base]).has(i) {
				continue
			}
			id := binary.BigEndian.Uint64(rc.Body)
			if found[id] {
				w.failf("message %d is in the log twice", id)
			}
			found[id] = true
		}
	}
	for _, m := range w.msgs {
		if m.due = due[m.offset]; !found[m.id] { // what was not committed is ready at once
			m.due = 0
		}
		switch {
		case found[m.id] && m.over:
			w.failf("message %d is in the log, it was settled for good", m.id)
		case found[m.id]:
			m.settled = false
		case m.safe && !m.settled:
			w.failf("message %d is lost, it was confirmed", m.id)
		default:
			m.gone = m.safe || m.seen // else it may come once more
		}
	}
}

// drain has everything settled, and checks that nothing confirmed was lost.
func (w *cluster) drain() {
	for _, n := range w.nodes {
		if n.away {
			n.comeBack()
		}
		for _, c := range n.clients {
			if !c.gets {
				w.q.Cancel(&c.Consumer)
			}
		}
	}
	w.log.flush(w.q)
	for _, n := range w.nodes {
		for _, c := range n.clients {
			if len(c.held) > 0 {
				w.settle(c, c.held, Requeue)
				c.held = nil
			}
		}
	}
	settled(w.q)
	w.clock.Add(w.o.Settings.Retry.Max)
	w.check()
	w.mu.Lock()
	w.draining = true
	clear(w.last)
	w.mu.Unlock()
	c := &clusterClient{node: w.nodes[0]}
	c.Receiver = c
	if err := w.q.Consume(&c.Consumer); err != nil {
		w.t.Fatal(err)
	}
	for end := time.Now().Add(testwait.Patience); w.q.Counters().Ready > 0 && time.Now().Before(end); {
		w.log.flush(w.q)
	}
	w.check()
	w.mu.Lock()
	for _, n := range w.nodes {
		if len(n.sent) > 0 {
			w.failf("%d publications of node %d are not answered", len(n.sent), n.number)
		}
	}
	for _, m := range w.msgs {
		if m.safe && !m.settled && m.holder == nil {
			w.failf("message %d is lost, it was confirmed", m.id)
		}
	}
	w.mu.Unlock()
	if len(c.held) > 0 {
		w.settle(c, c.held, Ack)
	}
	w.q.call(w.q.log.flushAcked)
	w.log.flush(w.q)
	w.check()
	if s, err := w.q.Status(); err != nil || s.Ready+s.Unacked+s.Delayed != 0 || s.Resident != 0 || len(w.log.blocks) > 0 {
		w.t.Fatalf("%+v, %v and %d blocks after everything was settled", s, err, len(w.log.blocks))
	}
	w.q.Drop()
	settled(w.q)
}
