package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
)

// committer writes submitted ops, one group at a time. Its goroutine owns all fields.
type committer struct {
	s        *Store
	held     holdback
	pending  opList
	urgent   bool      // pending holds an op that is not lazy
	since    time.Time // arrival of the oldest pending op
	sync     *syncer
	measured time.Time // when space last asked the file system

	keyLog, valueLog *activeLog
	replayed         bool // Open has replayed the value log
	running          bool // Open has returned

	// dirtyKeys and dirtyValues record unsynced writes to the two logs.
	dirtyKeys, dirtyValues bool
	// needKeys says that the next sync must include the memtable's log, see replay.go.
	needKeys   bool
	dirtyAcks  bool // the unsynced keys include some that a replay does not restore
	keysSynced time.Time
	// acksDue fires when the acknowledgements that no commit has synced need a sync of their own. It is
	// nil if there are none.
	acksDue  <-chan time.Time
	toReplay int64 // bytes that a power cut would leave for the replay
	redo     redoList

	// gone is the set of blocks with a stored bitmap of settled records. Deleting any other block
	// needs no second tombstone. A queue that is consumed in order has one or two entries.
	gone map[blockID]struct{}

	ledger  ledger
	settled map[blockID]*sparseBlock // the bitmaps in txn
	known   map[uint64]knownBody     // by hash
	saved   int                      // bytes that the lean values of the group have left out
	// refused holds the failed deletions that have no owner to repeat them. They precede the next
	// write, so they keep their order with all ops that take effect.
	refused opList

	arena     []byte // keys and values of the current group
	txn       *badger.Txn
	count     int64 // entries and bytes of txn as Badger counts them
	size      int64
	group     []result
	first     int   // index in group of the first op with entries in txn
	values    int64 // bytes of txn in the value log
	userMeta  byte  // for the entries of the current op
	onlyMarks bool  // the disk is full, so the group may use the memtable's headroom
	// txnErr fails the rest of the group, after an entry was refused or a transaction has failed.
	// The next transaction may hold the deletions of an op whose block was in that one.
	txnErr error
	failed error // final, see persist

	uncheckedCommits int    // see checkedPerCommit
	checkedVersion   uint64 // the ops that checkDurable has seen reach at least this transaction
}

type blockID struct{ queue, base uint64 }

func compareIDs(a, b blockID) int {
	return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.base, b.base))
}

// result is a claimed op and its outcome.
type result struct {
	op    *block.Op
	err   error
	after uint64 // the last transaction before those of op
}

// syncs reports whether op must be durable before Done. A restart discards spilled blocks anyway.
func syncs(op *block.Op) bool {
	if op.Lazy || op.Kind >= opInternal {
		return false
	}
	switch op.Kind {
	case block.OpPut:
		return !op.Desc.Spill
	case block.OpDelete:
		for i := range op.Remove {
			if !op.Remove[i].Spill {
				return true
			}
		}
		return false
	}
	return true
}

// run is the committer's goroutine. It ends when stop is closed, after everything submitted was
// written and synced.
func (c *committer) run(stop <-chan struct{}) {
	c.running, c.held.pass = true, c.enlist
	lazy := time.NewTimer(time.Hour)
	lazy.Stop()
	defer lazy.Stop()
	var tick <-chan time.Time
	if c.s.opt.Sync == SyncInterval {
		t := time.NewTicker(c.s.opt.Interval)
		defer t.Stop()
		tick = t.C
	}
	for {
		c.collect()
		c.poll()
		select {
		case <-c.acksDue: // commits without a sync may leave no pause
			_ = c.syncNow() // fail has recorded any error
		default:
		}
		if c.pending.first != nil && (c.urgent || time.Since(c.since) >= c.s.opt.LazyInterval) {
			c.commit()
			continue
		}
		if poll := c.s.in.nextPoll.Load(); poll != 0 {
			lazy.Reset(time.Duration(poll - clock.Steady(time.Now())))
		} else if c.pending.first != nil {
			lazy.Reset(c.s.opt.LazyInterval - time.Since(c.since))
		} else if c.refused.first != nil {
			lazy.Reset(c.s.opt.tick)
		}
		select {
		case <-c.s.in.wake:
		case <-lazy.C:
			if c.refused.first != nil {
				c.commit()
			}
		case <-c.acksDue:
			_ = c.syncNow()
		case <-tick:
			_ = c.syncNow()
		case <-stop:
			for {
				c.collect()
				if c.held.release(always); c.pending.first == nil {
					break
				}
				c.commit()
			}
			_ = c.syncNow() // fail has recorded any error
			c.close()
			return
		}
	}
}

func (c *committer) close() {
	c.sync.close()
	c.keyLog.close()
	c.valueLog.close()
}

// collect moves what was submitted to pending or held.
func (c *committer) collect() {
	in := &c.s.in
	for op := in.take(); op != nil; {
		next, poll := op.Next, in.nextPoll.Load()
		if op.Due != 0 && (poll == 0 || !servesDue(poll, op.Due)) {
			in.nextPoll.Store(min(pollFor(op.Due), cmp.Or(poll, always)))
		}
		c.held.add(op)
		op = next
	}
}

// poll moves the held ops that are due to pending, if it is time. A poll without any ends the polling.
func (c *committer) poll() {
	in, now := &c.s.in, clock.Steady(time.Now())
	switch poll := in.nextPoll.Load(); {
	case poll == 0 || now < poll:
		return
	case len(c.held.queues) == 0:
		in.nextPoll.Store(0)
	default:
		c.held.release(now)
		in.nextPoll.Store(pollFor(c.held.nextDue()))
	}
	c.collect()
}

// enlist adds op to pending.
func (c *committer) enlist(op *block.Op) {
	if c.pending.first == nil {
		c.urgent, c.since = false, time.Now()
	}
	c.urgent = c.urgent || !op.Lazy
	c.pending.append(op)
}

// commit writes one group of pending ops, at most Options.MaxCommit bytes unless the first op is
// larger, and completes them.
func (c *committer) commit() {
	defer c.s.busy.end(c.s.busy.begin())
	c.arena, c.group, c.first, c.txnErr = c.arena[:0], c.group[:0], 0, nil
	began, bytes, needSync := time.Now(), 0, false
	puts, full := c.space()
	c.onlyMarks = full != nil
	for full == nil && c.refused.first != nil {
		op := c.refused.pop()
		c.group = append(c.group, result{op: op, after: c.s.version.Load()})
		_ = c.write(op) // a deletion fails only with its transaction
		needSync = needSync || syncs(op)
	}
	repeated := len(c.group)
	for op := c.pending.first; op != nil; op = c.pending.first {
		// op may still grow in Claim
		if len(c.group) > repeated && bytes+putBytes(op) > c.s.opt.MaxCommit {
			break
		}
		c.pending.pop()
		if op.Owner != nil && !op.Owner.Claim(op) {
			continue
		}
		n := putBytes(op)
		err := c.failed
		if err == nil && !c.passesFullDisk(op) {
			err = full
		}
		if err == nil && n > 0 && int64(bytes+n) > puts {
			err = fmt.Errorf("%w: %d bytes, %d above the floor of %d", ErrNoSpace, n, max(puts, 0), c.s.Floor())
		}
		c.group = append(c.group, result{op: op, after: c.s.version.Load()})
		if err == nil {
			bytes += n
			err = c.write(op)
		}
		if err != nil {
			c.group[len(c.group)-1].err = err
			if o, ok := op.Owner.(block.RefusalOwner); ok {
				o.Refused(op)
			}
			continue
		}
		needSync = needSync || syncs(op)
	}
	early := planted.On(planted.ConfirmEarly)
	if early {
		c.complete(bytes)
		time.Sleep(150 * time.Millisecond) // the page cache would survive a killed process
	}
	c.s.opt.Machine.AwaitDisk()
	_ = c.flush() // the ops have its error
	if needSync && c.s.opt.Sync == SyncAlways {
		if err := c.syncGroup(); err != nil {
			for i := range c.group {
				if c.group[i].err == nil {
					c.group[i].err = err
				}
			}
		}
	}
	if needSync && !early {
		c.s.timeCommit(began)
	}
	if invariant.Checking {
		c.checkInvariants()
	}
	if !early {
		c.complete(bytes)
	}
	// Acknowledgements stay behind the confirms by about keysLag at most. No confirm waits for that.
	if needSync && c.s.opt.Sync == SyncAlways && c.acksLag() {
		_ = c.syncNow() // fail has recorded any error
	}
}

// passesFullDisk reports whether op is written although not even deletions are. A sync takes no space,
// and is needed to free some. A queue's deliveries wait for its mark, which has the memtable's headroom.
// The last mark of a queue has no owner, and must not claim to be exact while deletions are missing.
func (c *committer) passesFullDisk(op *block.Op) bool {
	awaitedMark := op.Kind == block.OpMark && op.Owner != nil && len(op.With) == 0
	return op.Kind == block.OpSync || (awaitedMark && !c.s.copiesOnWrite)
}

// putBytes returns the disk space that op and op.With need, ignoring deletions and marks. Before
// Claim it is a lower bound.
func putBytes(op *block.Op) (n int) {
	if op.Kind == block.OpPut || op.Kind == block.OpReplace || op.Kind == block.OpState && len(op.Records) > 0 {
		n = int(op.Desc.Size) + block.HeaderLen
	}
	for _, w := range op.With {
		n += putBytes(w)
	}
	return n
}

// complete calls Done for the group's ops, and drops the arena if a large op has inflated it.
func (c *committer) complete(bytes int) {
	st := &c.s.stats
	st.commits.Add(1)
	st.ops.Add(int64(len(c.group)))
	st.bytes.Add(int64(bytes - c.saved))
	c.known, c.saved = nil, 0
	c.s.pager.touch(bytes)
	for i, r := range c.group {
		c.group[i] = result{}
		if r.err != nil {
			c.s.reportTrouble(r.err)
		}
		if r.op.Owner != nil {
			r.op.Owner.Done(r.op, r.err)
		} else if r.err != nil && r.op.Kind == block.OpDelete && c.failed == nil {
			c.refused.append(r.op)
		} else if r.err != nil && r.op.Kind == block.OpMark {
			c.s.markLost.Store(true)
		}
	}
	if cap(c.arena) > 2*c.s.opt.MaxCommit {
		c.arena = nil
	}
}

// No disk writes ampleRoom within ampleTime, so commits need not measure that much room more often. If
// another program allocates it all at once, the commit's own allocation fails (reserve.go).
const ampleRoom, ampleTime = 4 << 30, 250 * time.Millisecond

// space returns the number of bytes that puts may take, and an error when not even deletions can be
// written. Puts leave the room that deleting, moving and compacting need.
func (c *committer) space() (puts int64, full error) {
	if room := c.s.stats.free.Load() - c.s.Floor(); room > ampleRoom && time.Since(c.measured) < ampleTime {
		return room, nil
	}
	free, err := c.s.opt.Machine.FreeBytes(c.s.opt.Dir)
	if err != nil {
		return 0, fmt.Errorf("store: asking for free space: %w", err)
	}
	c.s.stats.free.Store(free)
	if c.s.opt.Machine.Simulator == nil { // whose disk fills in no time, and refuses no allocation
		c.measured = time.Now()
	}
	if err := c.s.fullAt(free); err != nil {
		return 0, err
	}
	return free - c.s.Floor(), nil
}

// Full returns an error while the disk has no room even for deletions.
func (s *Store) Full() error { return s.fullAt(s.FreeBytes()) }

func (s *Store) fullAt(free int64) error {
	if free < s.opt.MinFree/4 {
		return fmt.Errorf("%w: %d bytes free, %d needed to delete anything", ErrNoSpace, free, s.opt.MinFree/4)
	}
	return nil
}

// Floor returns the free bytes below which puts are refused: Options.MinFree, or more if a
// compaction needs more.
func (s *Store) Floor() int64 { return max(s.opt.MinFree, s.opt.MinFree/2+s.compactor.tables.Load()) }

// Room returns how many more bytes puts may take. It is negative below the floor.
func (s *Store) Room() int64 { return s.FreeBytes() - s.Floor() }

// acksLag reports whether acknowledgements have waited long enough to become durable.
func (c *committer) acksLag() bool { return c.dirtyAcks && time.Since(c.keysSynced) >= c.s.opt.keysLag }

// syncGroup makes the current group durable, with one sync if a replay can restore its keys.
func (c *committer) syncGroup() error {
	if (c.needKeys || c.acksLag()) && c.mayRedo() {
		c.writeRedo()
	}
	if c.needKeys {
		return c.syncNow()
	}
	return c.syncValues()
}

// syncNow makes all writes durable, whatever the sync mode. An error is final. The two logs may
// reach the disk in any order, see torn.go.
func (c *committer) syncNow() error {
	c.acksDue = nil
	if !c.dirtyKeys && !c.dirtyValues || c.failed != nil {
		return c.failed
	}
	sync := c.sync.syncKeys
	if c.dirtyValues {
		sync = c.sync.syncBoth
	}
	if err := c.persist(sync); err != nil {
		return err
	}
	c.dirtyKeys, c.dirtyValues, c.dirtyAcks = false, false, false
	c.needKeys, c.keysSynced, c.toReplay = false, time.Now(), 0
	c.markSynced()
	if c.running { // the anchor of this run is durable
		c.redo.restart()
	}
	return nil
}

// markSynced notes that all transactions so far are durable.
func (c *committer) markSynced() {
	c.s.mark.keys, c.s.mark.nextMemtable = c.s.version.Load(), c.keyLog.id+1
	c.keyLog.synced = c.keyLog.end
	c.markValuesSynced()
}

// markValuesSynced notes that the values of all transactions so far are durable.
func (c *committer) markValuesSynced() {
	c.s.mark.values, c.valueLog.synced = c.s.version.Load(), c.valueLog.end
	if err := c.s.mark.write(); err != nil {
		c.s.note(err) // an older mark is still true
	}
}

// syncValues makes the value log durable. An error is final.
func (c *committer) syncValues() error {
	if !c.dirtyValues || c.failed != nil {
		return c.failed
	}
	if err := c.persist(c.sync.syncValues); err != nil {
		return err
	}
	c.dirtyValues = false
	c.markValuesSynced()
	return nil
}

// persist calls step, a sync or a preparation for one, until it succeeds. The ops must wait: they
// are already written and cannot be reported as failed. Close ends the attempts and breaks the
// store, and so does the loss of unsynced writes.
func (c *committer) persist(step func() (synced int, err error)) error {
	defer c.s.busy.end(c.s.busy.begin())
	for mending := false; ; {
		var err error
		if mending {
			err = c.mend()
		}
		if err == nil {
			var n int
			n, err = step()
			c.s.stats.syncs.Add(int64(n))
		}
		if err == nil {
			if mending {
				c.keyLog.unsynced, c.valueLog.unsynced = nil, nil
				c.s.mends.Add(1)
			}
			return nil
		}
		_, failedSync := errors.AsType[*syncError](err)
		if errors.Is(err, errDropped) || failedSync && !c.running {
			return c.fail(err)
		}
		c.s.reportTrouble(spaceError(err))
		if failedSync && !mending {
			mending = true
			c.s.mends.Add(1)
			continue // at once, while the pages are still cached
		}
		if !tasks.SleepUnless(c.s.janitor.stop, syncRetryPause) {
			return c.fail(err)
		}
	}
}

const syncRetryPause = 50 * time.Millisecond

// fail makes every later op fail, and returns the error that they get.
func (c *committer) fail(err error) error {
	if c.failed == nil {
		c.failed = fmt.Errorf("%w: %w", ErrBroken, err)
		c.s.broken.Store(&c.failed)
		c.s.opt.Logger.Error("store is no longer writable, restart the node", "dir", c.s.opt.Dir, "error", err)
		c.s.note(err)
	}
	return c.failed
}

// write puts the entries of op, and of the ops that go with it, into the current transaction. An
// error means that nothing of op is written.
func (c *committer) write(op *block.Op) error {
	c.userMeta = 0
	if !c.needKeys && c.replayable(op) {
		c.userMeta = userMetaReplay
		c.toReplay += c.s.valueBytes(op.Desc)
	} else if dispensable(op) {
		c.dirtyAcks = true
	} else {
		c.needKeys = true
	}
	c.scheduleSync(op)
	lean := c.leanValue(op) // first: its bodies need not be in the same transaction
	if len(op.With) == 0 {
		return c.writeOne(op, lean)
	}
	// Room for all of them, so that they get into one transaction. If they are too many, op goes
	// first.
	n, size := partsOf(op.Desc)+len(op.Remove), int64(c.s.opt.Inline)
	for _, w := range op.With {
		n += 1 + 2*len(w.Remove)
		size += int64(8*len(w.Gone) + len(w.Records))
	}
	c.room(min(n, c.s.maxEntries), min(size, c.s.maxBytes/2))
	if err := c.writeOne(op, lean); err != nil {
		return err
	}
	for _, w := range op.With {
		if err := c.writeOne(w, nil); err != nil {
			return err
		}
	}
	return nil
}

func (c *committer) writeOne(op *block.Op, lean []byte) error {
	switch op.Kind {
	case block.OpPut, block.OpReplace:
		return c.writeBlock(op, lean)
	case block.OpDelete:
		for i := range op.Remove {
			c.remove(op.Queue, op.Remove[i])
		}
	case block.OpGone:
		id := blockID{op.Queue, op.Desc.Base}
		v := c.alloc(8 * len(op.Gone))
		for i, w := range op.Gone {
			binary.LittleEndian.PutUint64(v[8*i:], w)
		}
		at := len(c.arena)
		c.arena = appendGoneKey(c.arena, id.queue, id.base)
		c.set(c.arena[at:], v)
		c.gone[id] = struct{}{}
		if !op.InUse {
			c.settled[id] = newSparseBlock(op.Queue, op.Desc, op.Gone)
		}
	case block.OpMark:
		v := c.alloc(8)
		binary.LittleEndian.PutUint64(v, op.Mark)
		at := len(c.arena)
		c.arena = appendMarkKey(c.arena, op.Queue)
		c.set(c.arena[at:], v)
	case block.OpState:
		return c.writeState(op)
	case block.OpBarrier:
	case opRaw:
		for _, k := range op.Owner.(*rawDelete).keys {
			c.removeKey(k)
		}
	case opMove:
		_ = c.flush() // so that what was deleted just before is seen to be deleted
		return c.move(op.Owner.(*moving))
	case opFree:
		return c.freeBodies()
	case opThin:
		return c.thin(op.Owner.(*thinning))
	case block.OpSync:
		_ = c.flush()
		return c.syncNow()
	case opPad:
		_ = c.flush()
		c.s.compactor.padded.Store(c.s.version.Load())
		return c.rotate()
	default:
		return fmt.Errorf("store: unknown op %d", op.Kind)
	}
	return nil
}
