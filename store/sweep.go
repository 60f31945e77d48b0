package store

import (
	"encoding/binary"
	"errors"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
)

// sweepBatch is how many keys one background deletion takes, so that it fits into one transaction
// and the commits of the queues are not held up by it.
const sweepBatch = 256

// dropped owns the op that DropQueue submits. Its completion shows that all earlier ops are
// written.
type dropped struct {
	s     *Store
	queue uint64
}

func (d *dropped) Claim(*block.Op) bool { return true }
func (d *dropped) Done(*block.Op, error) {
	d.s.janitor.add(func() error { return d.s.sweepQueue(d.queue) })
}

// DropQueue deletes all data of a queue in the background, after the ops already submitted. No op
// may be submitted for the queue afterwards. If the node stops first, DropUnknown finishes the work
// at the next start.
func (s *Store) DropQueue(queue uint64) {
	// Lazy: it needs a place in the order of ops, but no sync.
	s.Submit(&block.Op{Kind: block.OpDelete, Queue: queue, Lazy: true, Owner: &dropped{s, queue}})
}

// DropUnknown drops the recovered queues for which known returns false, and removes them from
// Recovered. Call it once at startup, before the queues are used. known runs on the caller's
// goroutine.
func (s *Store) DropUnknown(known func(queue uint64) bool) {
	for queue := range s.recovered {
		if !known(queue) {
			delete(s.recovered, queue)
			s.DropQueue(queue)
		}
	}
}

// Erase is DropUnknown for one queue whose id may be used again. It returns when the deletion is synced.
func (s *Store) Erase(queue uint64) error {
	delete(s.recovered, queue)
	if err := s.sweepQueue(queue); err != nil {
		return err
	}
	return s.forceSync()
}

// sweepQueue deletes all keys of a queue.
func (s *Store) sweepQueue(queue uint64) error {
	spill := binary.BigEndian.AppendUint64([]byte{prefixSpill}, s.epoch)
	spill = binary.BigEndian.AppendUint64(spill, queue)
	prefixes := [][]byte{
		append([]byte{prefixPart}, queuePrefix(prefixBlock, queue)...),
		append([]byte{prefixPart}, spill...),
		queuePrefix(prefixBlock, queue),
		spill,
		queuePrefix(prefixGone, queue),
		queuePrefix(prefixMark, queue),
		queuePrefix(prefixState, queue),
	}
	for _, p := range prefixes {
		if err := s.sweep(p, nil); err != nil {
			return err
		}
	}
	return nil
}

// sweepSpilled deletes the spilled blocks of earlier runs.
func (s *Store) sweepSpilled() error {
	ours := binary.BigEndian.AppendUint64([]byte{prefixSpill}, s.epoch)
	if err := s.sweep([]byte{prefixPart, prefixSpill}, append([]byte{prefixPart}, ours...)); err != nil {
		return err
	}
	return s.sweep([]byte{prefixSpill}, ours)
}

var errEnough = errors.New("batch is full")

// sweep deletes all keys with the prefix that are less than end, if end is not nil, in batches,
// each after the one before is written.
func (s *Store) sweep(prefix, end []byte) error {
	from := prefix
	for {
		var keys [][]byte
		err := s.eachKey(prefix, from, func(it *badger.Item) error {
			if len(keys) == sweepBatch || end != nil && string(it.Key()) >= string(end) {
				return errEnough
			}
			keys = append(keys, it.KeyCopy(nil))
			return nil
		})
		if err != nil && err != errEnough {
			return err
		}
		if len(keys) == 0 {
			return nil
		}
		if _, err := s.deleteKeys(keys); err != nil {
			return err
		}
		// What was deleted is a row of tombstones now, which the next iteration should not walk
		// again.
		from = append(keys[len(keys)-1], 0)
	}
}

// deleteKeys deletes keys through the committer and waits for the result. It stops early when the
// janitor stops. With an error it returns the remaining keys.
func (s *Store) deleteKeys(keys [][]byte) (left [][]byte, err error) {
	for len(keys) > 0 {
		n := min(len(keys), sweepBatch)
		if err := s.await(opRaw, keys[:n]...); err != nil {
			return keys, err
		}
		keys = keys[n:]
		s.stats.dropped.Add(int64(n))
		if tasks.Closed(s.janitor.stop) {
			return keys, errEnding
		}
	}
	return nil, nil
}

var errEnding = errors.New("store is closing")
