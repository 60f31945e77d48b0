package mqttstore

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"
	"weak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/sorted"
)

const (
	// entryOverhead is added to the size of each retained message, for the memory of its index.
	entryOverhead = 256
	// pageLen and answerLen bound the work for one Page and for all of a request: bytes returned,
	// plus stepCost for each topic looked at. The last message may exceed them.
	pageLen   = 256 << 10
	answerLen = 8 << 20
	stepCost  = 64
	// lentLen is the size from which subscribers share a value.
	lentLen = 4 << 10
)

// retained describes a message. Only the log keeps its record, once that is committed.
type retained struct {
	place
	change
	topic       string
	arrived     int64
	deadline    int64
	uncommitted atomic.Pointer[[]byte] // the value
	// lent is the start of a copy of a large value, which subscribers share while one holds it.
	lent weak.Pointer[byte]
}

// record returns that of r. It is empty if a later leader has replaced the message.
func (e *Engine) record(r *retained) []byte {
	var value []byte
	if p := r.uncommitted.Load(); p != nil {
		value = *p
	} else if first := r.lent.Value(); first != nil {
		value = unsafe.Slice(first, r.size)
	} else if value = e.values.read(r.place); value == nil {
		return nil
	} else if r.size >= lentLen {
		r.lent = weak.Make(&value[0])
	}
	f := fields(value[1:])
	f.bytes() // the topic
	return f.bytes()
}

// maxAhead is how far in the future a connection's stamp still counts. Beyond that a clock was
// wrong, and the client must not have to wait until that time has come.
const maxAhead = time.Minute

// supersedes reports whether a is a later connection of b's client. A node that was cut off passes
// on its requests and wills after their clients have gone on elsewhere.
func (e *Engine) supersedes(a, b Author) bool {
	return a.Client == b.Client && a.Connection > b.Connection && time.Unix(0, int64(a.Connection)).Sub(e.opts.Clock.Time()) < maxAhead
}

func (r *retained) cost() int64 { return int64(r.size + entryOverhead) }

func (e *Engine) expired(r *retained) bool {
	return r.deadline != 0 && e.opts.Clock.Left(r.arrived, r.deadline) <= 0
}

// keyOf ends each level of a topic with a zero byte, which no topic contains. The topics below a
// level are then adjacent in the index.
func keyOf(topic string) []byte { return []byte(strings.ReplaceAll(topic, "/", "\x00") + "\x00") }

// index adds a stored message, or replaces that of its topic.
func (e *Engine) index(p place, f fields) *retained {
	topic, record := f.bytes(), f.bytes()
	r := &retained{place: p, topic: string(topic), change: f.change(e.opts.Clock.Time()),
		arrived: block.ArrivedOf(record), deadline: block.DeadlineOf(record)}
	if old, replaced := e.retained.Insert(keyOf(r.topic), r); replaced {
		e.stats.RetainedBytes -= old.cost()
	} else {
		e.stats.Retained++
	}
	e.stats.RetainedBytes += r.cost()
	return r
}

// superseded reports whether a later connection of by's client has set or deleted a message.
func (e *Engine) superseded(topic string, by Author) bool {
	old, ok := e.retained.Get(keyOf(topic))
	t := e.tombstones.find(topic, by.Client)
	return ok && e.supersedes(old.by, by) || t != nil && e.supersedes(t.by, by)
}

func (e *Engine) retain(topic string, record []byte, c change) Refusal {
	if len(record) == 0 {
		e.bury(topic, c)
		e.forget(topic)
		return ""
	}
	value := c.appendTo(appendBytes(appendBytes([]byte{tagRetained}, []byte(topic)), record))
	growth := int64(len(value) + entryOverhead)
	if e.stats.RetainedBytes+growth > e.stats.Limit && time.Since(e.swept) > time.Second {
		e.sweep()
	}
	var p place
	if old, ok := e.retained.Get(keyOf(topic)); ok {
		p, growth = old.place, growth-old.cost()
	}
	var refusal Refusal
	switch {
	case c.by == Author{} || growth <= 0: // a restore has no limit
	case e.stats.RetainedBytes+growth > e.stats.Limit:
		refusal = ErrFull
	case !e.intake.admit(e.stats.RetainedBytes, len(value)-p.size):
		refusal = ErrNoMemory
	}
	if refusal != "" {
		if e.stats.Refused++; e.stats.Refused == 1 {
			e.opts.Logger.Warn("MQTT messages are not retained", "reason", refusal)
		}
		return refusal
	}
	e.opts.Log.Submit(e.values.put(&p, value))
	e.feed.touch(topic)
	r := e.index(p, value[1:])
	r.uncommitted.Store(&value)
	e.intake.retained = append(e.intake.retained, r)
	return ""
}

func (e *Engine) forget(topic string) {
	if r, ok := e.retained.Delete(keyOf(topic)); ok {
		e.feed.touch(topic)
		e.bury(topic, r.change)
		e.values.remove(r.parts())
		e.stats.Retained--
		e.stats.RetainedBytes -= r.cost()
	}
}

func (e *Engine) expire() {
	var topics []string
	for r := range sorted.Under(e.retained.Tree, nil) {
		if e.expired(r) {
			topics = append(topics, r.topic)
		}
	}
	for _, topic := range topics {
		e.forget(topic)
	}
}

// match returns the page of a filter that starts at the topic from, and charges budget. It seeks
// past topics that cannot match, so its cost follows the levels that the wildcards stand for.
func (e *Engine) match(filter, from string, budget *int) (p Page, _ Refusal) {
	var levels [][]byte
	if filter != "" {
		levels = bytes.Split([]byte(filter), []byte("/"))
	}
	floor := max(*budget-pageLen, 0)
	var key []byte
	for next := keyOf(from); next != nil; {
		rest := sorted.From(e.retained.Tree, next)
		next = nil
		for k, r := range rest {
			if *budget <= floor {
				p.Next = r.topic
				break
			}
			*budget -= stepCost
			key = append(key[:0], k...)
			if next = skip(levels, key); next != nil {
				break
			}
			if e.expired(r) {
				continue
			}
			record := e.record(r)
			if len(record) == 0 {
				return Page{}, errDeposed
			}
			p.Messages = append(p.Messages, Retained{r.topic, record})
			*budget -= r.size
		}
	}
	return p, ""
}

// skip returns nil if key matches the levels of a filter, or there are none. Otherwise it returns a
// greater key, before which nothing else matches.
func skip(levels [][]byte, key []byte) []byte {
	at := 0
	pastParent := func() []byte { return append(key[:at:at], 0xff) } // no byte of UTF-8 is as high
	for _, want := range levels {
		wild := string(want) == "+" || string(want) == "#"
		switch {
		case wild && at == 0 && key[0] == '$': // MQTT 5, 4.7.2
			return []byte{'$' + 1}
		case string(want) == "#":
			return nil
		case at == len(key):
			return append(key[:at:at], 0)
		}
		have := key[at : at+bytes.IndexByte(key[at:], 0)]
		switch order := bytes.Compare(have, want); {
		case wild || order == 0:
			at += len(have) + 1
		case order < 0:
			return slices.Concat(key[:at], want)
		default:
			return pastParent()
		}
	}
	if levels != nil && at < len(key) {
		return pastParent()
	}
	return nil
}
