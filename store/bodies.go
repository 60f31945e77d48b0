package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Shared bodies
//
// The large body of a message that was routed to several queues (block.Copied) has a key of its own,
// and the lean values of their blocks refer to it. The store finds it by its content, so the copies
// may arrive at any time and by any way, such as a compaction, a move or a restore.
//
// No body is freed while it is in use, for these reasons:
//
//   - No count is stored. The values of the blocks are the only record of the references. After a
//     start the janitor reads them all, and frees no older body until it has.
//   - A body is written no later than its first block, and deleted in a later transaction than its
//     last one. A power cut leaves a prefix of the transactions (torn.go), so it can only leak a
//     body, which that count then finds.
//   - The committer alone adds references and deletes bodies.
//
// A block refers to a stored body only if the committer has just read it, and found the same bytes. So
// a collision of hashes costs a copy, and a damaged body gets no new users.

// bodyID is hash 8 | size 4 | random 8. The last part keeps a salvaged block from finding other bytes
// under the ID of a body that was freed.
type bodyID [bodyIDLen]byte

const bodyIDLen = 20

func newBodyID(hash uint64, size int) (id bodyID) {
	binary.BigEndian.PutUint64(id[:], hash)
	binary.BigEndian.PutUint32(id[8:], uint32(size))
	binary.BigEndian.PutUint64(id[12:], rand.Uint64())
	return id
}

func (id bodyID) hash() uint64 { return binary.BigEndian.Uint64(id[:]) }
func (id bodyID) size() int64  { return int64(binary.BigEndian.Uint32(id[8:])) }
func (id bodyID) key() []byte  { return append([]byte{prefixBody}, id[:]...) }

func parseBodyKey(key []byte) (id bodyID, ok bool) {
	if len(key) != 1+bodyIDLen || key[0] != prefixBody {
		return id, false
	}
	return bodyID(key[1:]), true
}

var errNoBody = fmt.Errorf("%w: a shared body is missing", block.ErrCorrupt)

// readBody appends a body to buf.
func (s *Store) readBody(buf []byte, id bodyID) ([]byte, error) {
	buf, err := s.readKey(buf, id.key())
	if errors.Is(err, errNotStored) { // callers take that to be about the block
		return nil, errNoBody
	}
	return buf, err
}

// SharedBody returns a stored body, or a part of a large one, with this XXH64 hash and size. It returns
// nil if it cannot read one. Hashes can collide, so the caller must verify the content.
func (s *Store) SharedBody(hash uint64, size int) []byte {
	s.loading.RLock()
	defer s.loading.RUnlock()
	id, found := s.refs.find(hash)
	if !found || id.size() != int64(size) || s.drained.Load() {
		return nil
	}
	body, err := s.readBody(nil, id)
	s.pager.touch(max(size, minMapped))
	if err != nil {
		return nil // a block that needs it reports that
	}
	return body
}

// knownBody is a body that the current group has written or verified. content belongs to an op.
type knownBody struct {
	id      bodyID
	content []byte
}

// share returns the ID of a body with this content, and writes one if there is none.
func (c *committer) share(content []byte) bodyID {
	hash := xxhash.Sum64(content)
	if known := c.known[hash]; bytes.Equal(known.content, content) {
		return known.id
	}
	id, found := c.s.refs.find(hash)
	if !found || !c.holds(id, content) {
		id = newBodyID(hash, len(content))
		c.set(id.key(), content)
		c.saved -= len(content)
		// A block that is replayed may come to use it.
		c.needKeys = c.needKeys || c.userMeta != userMetaReplay || len(content) < c.s.opt.Inline
	}
	if c.known == nil {
		c.known = map[uint64]knownBody{}
	}
	c.known[hash] = knownBody{id, content}
	return id
}

// holds reports whether the stored body id is readable and has this content.
func (c *committer) holds(id bodyID, content []byte) bool {
	buffer := block.NewBuffer(len(content))
	defer buffer.Done()
	stored, err := c.s.readBody(buffer.Bytes(), id)
	return err == nil && bytes.Equal(stored, content)
}

// freeBodies deletes some unused bodies. It has its own transactions, because the references count
// only what is committed.
func (c *committer) freeBodies() error {
	if err := c.flush(); err != nil {
		return err
	}
	c.known = nil
	for _, id := range c.s.refs.someUnused(sweepBatch) {
		c.removeKey(id.key())
	}
	return c.flush()
}

// sweepBodies is the janitor's part. It continues the count of a start, and frees unused bodies.
func (s *Store) sweepBodies() error {
	unread := s.countReferences()
	for began := time.Now(); len(s.refs.someUnused(1)) > 0 && s.hasTime(began); {
		if err := s.await(opFree); err != nil {
			return err
		}
	}
	return unread
}

// hasTime reports whether the janitor may go on with one of its jobs in this tick.
func (s *Store) hasTime(began time.Time) bool {
	return time.Since(began) < s.opt.tick/4 && !tasks.Closed(s.janitor.stop)
}

// countReferences reads the next lean values that the start has found. One that cannot be read may
// refer to any body, so the count does not end until it is readable or deleted.
func (s *Store) countReferences() (unread error) {
	j, began := &s.janitor, time.Now()
	for left := len(j.uncounted); left > 0 && s.hasTime(began); left-- {
		key := j.uncounted[0].key
		mends := s.mends.Load()
		value, err := s.readKey(nil, []byte(key))
		s.pager.touch(minMapped)
		switch {
		case err == nil:
			s.refs.count(key, bodiesIn([]byte(key), value))
		case diskread.Failed(err) || s.mendedSince(mends):
			j.uncounted, unread = append(j.uncounted, j.uncounted[0]), err
		case errors.Is(err, errNoValue): // nothing brings it back
		case s.refs.awaits(key): // a damaged table may hide it until the next start
			j.uncounted = append(j.uncounted, j.uncounted[0])
		}
		j.uncounted = j.uncounted[1:]
	}
	if len(j.uncounted) == 0 {
		j.uncounted = nil
		s.refs.endCount()
	}
	return unread
}

// hasBodies reports whether the tree has all bodies to which an entry refers.
func (s *Store) hasBodies(e logEntry) (bool, error) {
	for _, id := range bodiesIn(e.key, e.value) {
		if version, err := s.versionOf(id.key()); version == 0 {
			return false, err
		}
	}
	return true, nil
}
