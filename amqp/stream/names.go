package stream

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

const (
	// MaxNameLen bounds the bytes in the name of a stored offset, a publisher or a group.
	MaxNameLen = 256
	// MaxNames bounds the stored offsets of a stream, and apart from them its named publishers. A
	// further offset is refused. A further publisher replaces the one that was silent longest.
	MaxNames = 10_000

	// BeforeFirst is the stored offset of a reader that continues at 0: -1 as a signed number.
	// OpQueryOffset reports it as not found, because the stream protocol has no such offset.
	BeforeFirst uint64 = math.MaxUint64

	// savePause is how long a lazily stored offset waits for later values.
	savePause = 200 * time.Millisecond

	// The value of a block.State is Named.Value and Named.Time in eight bytes each, and Named.Name.
	namedHeadLen = 16
)

// names holds the stored offsets or the publishers of a stream, uncommitted changes included.
type names struct {
	byName map[string]*named
	last   uint64 // the highest name of a state
}

type named struct {
	Named
	state uint64
}

func recoverNames(kind uint64, states []block.State) names {
	t := names{byName: make(map[string]*named), last: kind}
	for _, s := range states {
		if v := s.Value; s.Desc.Base&block.StreamStateKinds == kind && len(v) >= namedHeadLen {
			n := Named{Name: string(v[namedHeadLen:]), Value: binary.LittleEndian.Uint64(v), Time: int64(binary.LittleEndian.Uint64(v[8:]))}
			t.byName[n.Name], t.last = &named{n, s.Desc.Base}, max(t.last, s.Desc.Base)
		}
	}
	return t
}

func (t *names) add(name string) *named {
	t.last++
	n := &named{Named{Name: name}, t.last}
	t.byName[name] = n
	return n
}

func (t *names) clone() names {
	c := names{byName: make(map[string]*named, len(t.byName)), last: t.last}
	for name, n := range t.byName {
		c.byName[name] = new(*n)
	}
	return c
}

func (t *names) list() (list []Named) {
	for _, n := range t.byName {
		list = append(list, n.Named)
	}
	return list
}

// op returns the op that stores n.
func (n *named) op(stream uint64) *block.Op {
	v := binary.LittleEndian.AppendUint64(make([]byte, 0, namedHeadLen+len(n.Name)), n.Value)
	v = append(binary.LittleEndian.AppendUint64(v, uint64(n.Time)), n.Name...)
	return &block.Op{Kind: block.OpState, Queue: stream, Desc: block.Desc{Base: n.state, Size: uint32(len(v))}, Records: v}
}

// nameBytes is the memory of the longest name, in the engine and in its log.
const nameBytes = 1 << 10

// chargeNames follows a change of the number of names, or the end of the engine. mu is held.
func (s *Stream) chargeNames() {
	bytes := 0
	if s.ended == nil {
		bytes = nameBytes * (len(s.offsets.byName) + len(s.publishers.byName))
	}
	if s.opts.Charge != nil && bytes != s.charged {
		s.opts.Charge(bytes - s.charged)
	}
	s.charged = bytes
}

// checkRoom refuses a client's new name while the vhost has no memory for it. mu is held.
func (s *Stream) checkRoom(t *names, name string) error {
	if t.byName[name] == nil && s.opts.HasRoom != nil && !s.opts.HasRoom() {
		return refusef("the new name '%s' is refused: the vhost has used up its share of the memory of the stream's leader", name)
	}
	return nil
}

func checkName(name string) error {
	if name == "" || len(name) > MaxNameLen {
		return refusef("a name must have 1 to %d bytes, not %d", MaxNameLen, len(name))
	}
	return nil
}

// publisher finds or adds a publisher. mu is held.
func (s *Stream) publisher(reference []byte) (n *named, known bool) {
	t := &s.publishers
	if n = t.byName[string(reference)]; n != nil {
		return n, true
	}
	if len(t.byName) < MaxNames {
		n = t.add(string(reference))
		s.chargeNames()
		return n, false
	}
	for _, other := range t.byName {
		if n == nil || other.Time < n.Time {
			n = other
		}
	}
	delete(t.byName, n.Name)
	n.Named = Named{Name: string(reference)} // storing it overwrites the other's state
	t.byName[n.Name] = n
	return n, false
}

// mayStore reports why no offset can be stored under name. mu is held.
func (s *Stream) mayStore(name string) error {
	if s.offsets.byName[name] == nil && len(s.offsets.byName) >= MaxNames {
		return refusef("the stream stores the offsets of %d names, which is the limit", MaxNames)
	}
	return checkName(name)
}

// storeOffset submits an offset, or with lazy leaves that to a timer. mu is held.
func (s *Stream) storeOffset(name string, offset uint64, lazy bool) error {
	if err := s.mayStore(name); err != nil {
		return err
	}
	n := s.offsets.byName[name]
	if n == nil {
		n = s.offsets.add(name)
		s.chargeNames()
	}
	n.Value, n.Time = offset, s.opts.Clock.Now()
	s.unsaved[n] = struct{}{}
	if !lazy {
		s.saveOffsets()
	} else if s.saveTimer == nil {
		s.saveTimer = time.AfterFunc(savePause, s.FlushGone)
	}
	return nil
}

// deleteOffset reports whether the name had an offset. mu is held.
func (s *Stream) deleteOffset(name string) bool {
	n := s.offsets.byName[name]
	if n != nil {
		delete(s.offsets.byName, name)
		delete(s.unsaved, n)
		s.chargeNames()
		s.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: s.opts.ID, Remove: []block.Desc{{Base: n.state}}})
	}
	return n != nil
}

// saveOffsets is FlushGone with mu held.
func (s *Stream) saveOffsets() {
	stopTimer(&s.saveTimer)
	for n := range s.unsaved {
		s.opts.Log.Submit(n.op(s.opts.ID))
	}
	clear(s.unsaved)
}

// FlushGone submits the offsets that were stored lazily. They are to a stream what acknowledgements
// are to a queue.
func (s *Stream) FlushGone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		s.saveOffsets()
	}
}
