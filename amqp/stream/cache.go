package stream

import (
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/invariant"
)

const (
	// maxCache bounds the bytes of a Cache, and so does 1/cacheShare of the node's memory budget.
	maxCache   = 32 << 20
	cacheShare = 8
	// cacheTime is the interval at which a Cache drops what it held one interval earlier.
	cacheTime = 2 * time.Second
	// extentOverhead is about the memory that an extent takes beside its records.
	extentOverhead = 256
	// loadLen is the size of a read from the log, and maxLoads bounds those of a stream in flight.
	loadLen  = 512 << 10
	maxLoads = 2
)

// extent is a run of committed blocks in memory: one that was just written, or those of one read.
type extent struct {
	blocks []block.StreamBlock
	tail   []byte // body of the only record, see block.Block
	// buffer backs tail if there is one, and otherwise the blocks. It may be nil.
	buffer *block.Buffer
	size   int
	of     *Stream // set by Cache.add
}

func (e *extent) next() uint64 {
	b := &e.blocks[len(e.blocks)-1]
	return b.First + uint64(b.Count)
}

// Cache holds the blocks that the streams of a node have lately written or read, so that readers
// near each other share one read from disk, and readers at the end need none. Readers move forward
// only, so the oldest entry goes first. An unused cache empties itself.
type Cache struct {
	memory *queue.Memory

	mu      sync.Mutex // taken after Stream.mu
	entries []*extent  // oldest first
	bytes   int64
	stale   int // entries that the next sweep drops
	timer   *time.Timer

	uncheckedCalls int // see checkedPerCall
}

// NewCache returns a cache that counts towards memory, which may be nil.
func NewCache(memory *queue.Memory) *Cache {
	if memory == nil {
		memory = queue.NewMemory(0, 0)
	}
	return &Cache{memory: memory}
}

// cachedAfter returns the index of the first cached extent that ends after offset. Cache.mu is held.
func (s *Stream) cachedAfter(offset uint64) int {
	return sort.Search(len(s.cached), func(i int) bool { return s.cached[i].next() > offset })
}

// get returns an extent with that offset and a reference to its buffer, or nil.
func (c *Cache) get(s *Stream, offset uint64) *extent {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := s.cachedAfter(offset)
	if i == len(s.cached) || s.cached[i].blocks[0].First > offset {
		return nil
	}
	s.cached[i].buffer.Hold()
	return s.cached[i]
}

func (c *Cache) add(s *Stream, e *extent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.buffer.Hold()
	e.of = s
	s.cached = slices.Insert(s.cached, s.cachedAfter(e.next()), e)
	c.entries = append(c.entries, e)
	c.charge(e, 1)
	for limit := min(maxCache, c.memory.Budget()/cacheShare); c.bytes > max(limit, 0); {
		c.evict()
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(cacheTime, c.sweep)
	}
	if invariant.Checking {
		c.checkInvariants(s)
	}
}

func (c *Cache) charge(e *extent, sign int64) {
	n := sign * int64(e.size+extentOverhead)
	c.bytes += n
	c.memory.Charge(n)
	e.of.meter.resident.Add(n)
}

// evict drops the oldest entry. Of a stream's extents with the same end, that is the first.
func (c *Cache) evict() {
	e := c.entries[0]
	c.entries, c.stale = without(c.entries, 0), max(c.stale-1, 0)
	e.of.cached = without(e.of.cached, e.of.cachedAfter(e.next()-1))
	c.charge(e, -1)
	e.buffer.Done()
}

// without removes list[i] at a cost that grows with i, which is mostly 0.
func without(list []*extent, i int) []*extent {
	if len(list) == 1 {
		return nil
	}
	copy(list[1:], list[:i])
	list[0] = nil
	return list[1:]
}

func (c *Cache) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.stale > 0 {
		c.evict()
	}
	if c.stale = len(c.entries); c.stale > 0 {
		c.timer.Reset(cacheTime)
	} else {
		c.timer = nil
	}
}

// errTrimmed means that the messages to be read were removed meanwhile, and no others follow.
var errTrimmed = errors.New("no message is left")

// load returns the extent with a committed offset, or with the oldest one if that is higher. The
// caller releases its buffer. shared says that other readers may want it too.
func (s *Stream) load(offset uint64, shared bool) (*extent, error) {
	cache := s.opts.Cache
	if e := cache.get(s, offset); e != nil {
		return e, nil
	}
	s.loads <- struct{}{}
	defer func() { <-s.loads }()
	if e := cache.get(s, offset); e != nil { // another reader has loaded it meanwhile
		return e, nil
	}
	blocks, buffer, err := s.opts.Log.ReadStream(s.opts.ID, offset, loadLen, nil)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		return nil, errTrimmed
	}
	e := &extent{blocks: blocks, buffer: buffer}
	if shared {
		for i := range blocks {
			e.size += len(blocks[i].Records) + block.StreamBlockOverhead
		}
		if buffer != nil {
			e.size = max(e.size, cap(buffer.Bytes()))
		}
		cache.add(s, e)
	}
	return e, nil
}
