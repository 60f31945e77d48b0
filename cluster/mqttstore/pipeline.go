package mqttstore

// maxRequests bounds the requests of a pipeline that are in flight. Further ops share the next one.
const maxRequests = 4

// pipeline makes requests of a node's ops for one store. Client.mu guards it.
//
// With one request at a time, a device would wait for its neighbour's round trip and commit before
// its own began. But requests in flight may overtake each other, also when they are repeated for a
// new leader. So ops leave in the order of their calls, and each waits for those in flight that have
// one of its subjects.
type pipeline struct {
	waiting request
	senders int // goroutines; there is one at least while an op waits

	inFlight      int // requests
	bytesInFlight int
	busy          map[subject]bool // the subjects of the ops in flight
}

// request is a run of ops, with the receivers of their results.
type request struct {
	ops   []op
	done  []func(result, error)
	bytes int
}

// subject is something whose ops must keep their order. At most one field is set.
type subject struct {
	topic           string
	client, session uint64
}

// wholeStore is the subject of an op that keeps its order with all others.
var wholeStore subject

// subjects returns those of o, which may be the same twice.
func (o *op) subjects() [2]subject {
	switch o.Kind {
	case opRetain: // an operator has no client, and thus gets wholeStore
		return [2]subject{{topic: o.Topic}, {client: o.By.Client}}
	case opWrite:
		session := subject{session: o.Write.Session}
		return [2]subject{session, session}
	}
	return [2]subject{wholeStore, wholeStore}
}

func newPipeline() *pipeline { return &pipeline{busy: map[subject]bool{}} }

func (l *pipeline) add(o op, done func(result, error)) {
	w := &l.waiting
	w.ops = append(w.ops, o)
	w.done = append(w.done, done)
	w.bytes += o.size()
}

// independent reports whether o may overtake all ops in flight.
func (l *pipeline) independent(o *op) bool {
	if l.inFlight == 0 {
		return true
	}
	for _, s := range o.subjects() {
		if s == wholeStore || l.busy[s] {
			return false
		}
	}
	return !l.busy[wholeStore]
}

// ready reports whether a request may leave now.
func (l *pipeline) ready() bool {
	hasRoom := l.inFlight < maxRequests && l.bytesInFlight < requestLen
	return hasRoom && len(l.waiting.ops) > 0 && l.independent(&l.waiting.ops[0])
}

// needsSender reports whether a request may leave, and no sender is about to take it.
func (l *pipeline) needsSender() bool { return l.senders == l.inFlight && l.ready() }

// take returns the next request of a pipeline that is ready.
func (l *pipeline) take() *request {
	w, n, size := l.waiting, 0, 0
	for ; n < len(w.ops) && size < requestLen && l.independent(&w.ops[n]); n++ {
		size += w.ops[n].size()
	}
	// The copy frees sent records.
	l.waiting = request{append([]op(nil), w.ops[n:]...), w.done[n:], w.bytes - size}
	l.inFlight++
	l.bytesInFlight += size
	for i := range n {
		for _, s := range w.ops[i].subjects() {
			l.busy[s] = true
		}
	}
	return &request{w.ops[:n], w.done[:n], size}
}

// finish ends a request from take.
func (l *pipeline) finish(r *request) {
	l.inFlight--
	l.bytesInFlight -= r.bytes
	for i := range r.ops {
		for _, s := range r.ops[i].subjects() {
			delete(l.busy, s)
		}
	}
}
