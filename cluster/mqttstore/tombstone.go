package mqttstore

import (
	"container/list"
	"time"
)

// A retained message keeps out older ones, which a node that was cut off may pass on late. When the
// message is deleted, tombstones take over: one for its publisher and one for the deleting client
// or operator. They also keep out the older messages of a rescue or a hand-back.

const (
	// quietSweeps is how many sweeps in a row must find all nodes reachable before a tombstone goes.
	// A node has passed on what it held by then.
	quietSweeps = 3
	// Tombstones take at most this fraction of Options.Limit, beside it. The oldest make room.
	tombstoneShare = 4
)

type grave struct {
	topic  string
	client uint64
}

type tombstone struct {
	place
	topic string
	change
	quiet int
}

// tombstones is guarded by Engine.mu.
type tombstones struct {
	all    list.List // of *tombstone, oldest first
	index  map[grave]*list.Element
	latest map[string]*tombstone // by topic
	bytes  int64
}

func (t *tombstones) find(topic string, client uint64) *tombstone {
	if at := t.index[grave{topic, client}]; at != nil {
		return at.Value.(*tombstone)
	}
	return nil
}

// add takes a stored tombstone, in the place of any other for its topic and client.
func (t *tombstones) add(p place, f fields, now time.Time) {
	s := &tombstone{place: p, topic: string(f.bytes()), change: f.change(now)}
	if old := t.find(s.topic, s.by.Client); old != nil {
		t.remove(old)
	}
	t.index[grave{s.topic, s.by.Client}] = t.all.PushBack(s)
	if other := t.latest[s.topic]; other == nil || other.at <= s.at {
		t.latest[s.topic] = s
	}
	t.bytes += int64(s.size + entryOverhead)
}

func (t *tombstones) remove(s *tombstone) {
	t.all.Remove(t.index[grave{s.topic, s.by.Client}])
	delete(t.index, grave{s.topic, s.by.Client})
	if t.latest[s.topic] == s {
		delete(t.latest, s.topic)
	}
	t.bytes -= int64(s.size + entryOverhead)
}

// bury stores a tombstone, unless the client has a later one.
func (e *Engine) bury(topic string, c change) {
	t := &e.tombstones
	var p place
	if old := t.find(topic, c.by.Client); old != nil {
		if e.supersedes(old.by, c.by) || old.by == c.by && old.at >= c.at {
			return
		}
		p = old.place
	}
	value := c.appendTo(appendBytes([]byte{tagTombstone}, []byte(topic)))
	limit := e.stats.Limit / tombstoneShare
	if !e.intake.admit(t.bytes, len(value)) {
		limit = min(limit, t.bytes)
	}
	e.opts.Log.Submit(e.values.put(&p, value))
	for t.add(p, value[1:], e.opts.Clock.Time()); t.bytes > limit; {
		e.dropTombstone(t.all.Front().Value.(*tombstone))
	}
}

func (e *Engine) dropTombstone(s *tombstone) {
	e.values.remove(s.parts())
	e.tombstones.remove(s)
}

// ageTombstones is called once in each sweepPause.
func (e *Engine) ageTombstones() {
	calm := e.tombstones.all.Len() > 0 && e.opts.Nodes.AllReachable() && !e.opts.AwaitsOlder()
	for at := e.tombstones.all.Front(); at != nil; {
		s := at.Value.(*tombstone)
		if at, s.quiet = at.Next(), s.quiet+1; !calm {
			s.quiet = 0
		} else if s.quiet == quietSweeps {
			e.dropTombstone(s)
		}
	}
}
