package mqtt

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
)

// QoS 2 in a persistent session. Each packet to the client follows a commit, so that a connection
// to any node can continue from what the client has seen:
//
//	PUBREC   the client's packet id and its message, together; a repeated PUBLISH is recognized
//	PUBCOMP  the removal of that id; the next PUBLISH with it is a new message
//	PUBLISH  the server's packet id and the message's offset; a repetition has the same id
//	PUBREL   the removal of the message from the queue; no repetition can follow
//
// After a reconnect, a stored offset that is no longer in the queue calls for a PUBREL. That also
// frees the id of a message that has expired meanwhile. A PUBREL too many does no harm, so the
// client's PUBCOMP needs no commit of its own.

const (
	// maxUnsaved is the size of a client's uncommitted packets at which its reader waits, in bytes.
	// Each counts packetCost in addition to its message.
	maxUnsaved = 1 << 20
	packetCost = 128
	// recheckPause is how often the queue is asked about messages that it has yet to redeliver.
	recheckPause = time.Second
)

// task is a set of jobs for the worker.
type task uint8

const (
	taskSave task = 1 << iota
	taskCheck
)

// exact is the QoS 2 state of a persistent session. A goroutine, the worker, commits all changes
// that arose during its last commit at once. It exists only while there are tasks.
type exact struct {
	worker sync.WaitGroup
	write  mqttstore.Write // the worker owns it

	// The reader owns these.
	router *publisher // nil before the first message; set with the outbox locked
	routed mqttstore.Message
	// sequenced holds the routed message instead if its exchange deduplicates.
	sequenced republish.Outgoing

	// The outbox's lock guards the rest.
	unreleased map[uint16]bool // the client's packet ids
	messages   []mqttstore.Message
	answers    []wiremqtt.Ack // follow the next commit
	unsaved    int
	claimed    int           // room on the disks, for messages
	taken      chan struct{} // if not nil, closed when the worker takes the messages
	tasks      task
	working    bool // stays set after a failure
	outdated   bool // the store has packet ids that the client has completed
	recheck    *time.Timer
}

// encode returns the stored state: varints, first pairs of a flight's packet id and offset, then 0,
// then the client's packet ids.
func (k *persistentSession) encode() (b []byte) {
	for id, m := range k.flights {
		if m.qos == 2 {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(id)), m.offset)
		}
	}
	b = append(b, 0)
	for id := range k.unreleased {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return b
}

// load claims the session in the store and restores its state.
func (k *persistentSession) load(own *source) error {
	c := k.conn
	k.write = mqttstore.Write{Session: k.handle.ID(), Owner: rand.Uint64() | 1}
	b, err := c.vhost().MQTTStore().Claim(c.VHost, k.write.Session, k.write.Owner)
	if planted.On(planted.ForgetIDs) {
		b = nil
	}
	next := func() uint64 {
		n, size := binary.Uvarint(b)
		b = b[max(size, 0):]
		return n
	}
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	for id := next(); id != 0; id = next() {
		m := &flight{delivery: delivery{id: uint16(id), qos: 2}, from: own, offset: next(), stage: stageAbsent}
		k.flights[m.id], k.byOffset[m.offset] = m, m
	}
	k.unreleased = map[uint16]bool{}
	for id := next(); id != 0; id = next() {
		k.unreleased[uint16(id)] = true
	}
	return storeError(err)
}

func (k *persistentSession) receive(id uint16, r *block.Record, retain bool) error {
	c, answer := k.conn, wiremqtt.Ack{Type: wiremqtt.TypePubrec, ID: id}
	claimed := 0
	if !k.unreleased[id] { // only the reader changes the map
		// The store claims the room for the copies in the queues when it passes the message on.
		claimed = r.Len()
		if retain {
			claimed *= 2
		}
		if err := c.ClaimDisk(claimed, c.publisher.beforeDiskWait); err != nil {
			return err
		}
	}
	var unretained error
	if retain && !k.unreleased[id] {
		unretained = k.retain(r)
	}
	switch {
	case k.unreleased[id]:
	case overLimit(unretained):
		answer.Reason = wiremqtt.QuotaExceeded
	case unretained != nil:
		return unretained
	default:
		if err := k.route(r); err != nil {
			return err
		}
		if len(k.routed.Targets) == 0 {
			answer.Reason = wiremqtt.NoMatchingSubscribers
		} else if k.sequenced.Parts != nil {
			k.routed.Targets = nil
			answer.Reason = k.passSequenced()
		}
	}
	c.Out.Lock()
	if !answer.Reason.Failed() {
		k.unreleased[id] = true
	}
	if len(k.routed.Targets) > 0 {
		k.messages = append(k.messages, k.routed)
		size := mqttstore.SizeOf(k.messages[len(k.messages)-1:])
		k.unsaved += size
		c.CountBacklog(storeCopies * size)
		k.claimed += claimed
	} else {
		c.ReleaseDisk(claimed)
	}
	k.routed = mqttstore.Message{}
	return k.answer(answer)
}

// route checks, counts and routes a message, and leaves the result in routed.
func (k *persistentSession) route(r *block.Record) error {
	if k.router == nil {
		router := &publisher{Publisher: k.channel.NewPublisher(nil), conn: k.conn}
		k.conn.Out.Lock()
		k.router = router
		k.conn.Out.UnlockForFlush()
		k.router.Divert(func(r block.Record, to []*routing.Queue) {
			if len(to) == 1 && to[0].Def.Role() == meta.RoleDeduplication {
				r.Body = slices.Clone(r.Body) // a block shares a large one
				k.sequenced.Add(to[0], &r, 0, false)
			} else {
				k.routed.Record = block.AppendRecord(make([]byte, 0, r.Len()), &r)
			}
			for _, q := range to {
				k.routed.Targets = append(k.routed.Targets, q.Def.ID)
			}
			slices.Sort(k.routed.Targets) // the clean sessions of all nodes have one ID
			k.routed.Targets = slices.Compact(k.routed.Targets)
		})
	}
	k.router.Reroute()
	return k.router.route(r)
}

// passSequenced publishes the message for a deduplicating exchange, and reports whether all queues
// have taken it. The store cannot pass it on: repeating it for a queue that is full would repeat it
// for all others.
func (k *persistentSession) passSequenced() wiremqtt.Reason {
	part := k.sequenced.Parts[0]
	k.sequenced = republish.Outgoing{}
	k.conn.pause()
	defer k.conn.Resume()
	// A deleted exchange counts as having accepted the message, so there is nothing to verify.
	receipt := queue.NewReceipt(1, 1)
	part.To.Handle.Publish(receipt.Track(&queue.Publication{Block: part.Block}))
	result := receipt.Wait(k.conn.Ending())
	if result == queue.Stored {
		return wiremqtt.Success
	}
	if result == queue.Refused && k.conn.Rabbit43() {
		return wiremqtt.QuotaExceeded
	}
	return wiremqtt.ImplementationError
}

// retain waits for conn.retain. That must precede the commit of the packet id, after which a
// repeated PUBLISH has no effect.
func (k *persistentSession) retain(r *block.Record) error {
	k.conn.pause()
	defer k.conn.Resume()
	return <-k.conn.retain(r)
}

func (k *persistentSession) release(id uint16) error {
	answer := wiremqtt.Ack{Type: wiremqtt.TypePubcomp, ID: id}
	k.conn.Out.Lock()
	if !k.unreleased[id] {
		answer.Reason = wiremqtt.PacketIDNotFound
	}
	delete(k.unreleased, id)
	return k.answer(answer)
}

// answer sends a after the next commit. It unlocks the outbox, and waits if too much is unsaved.
func (k *persistentSession) answer(a wiremqtt.Ack) error {
	c := k.conn
	k.answers = append(k.answers, a)
	k.unsaved += packetCost
	if k.unsaved < min(maxUnsaved, c.Ration()) {
		c.Out.UnlockForFlush()
		return nil
	}
	taken := make(chan struct{})
	k.taken = taken
	k.due(taskSave)
	c.Out.UnlockForFlush()
	c.pause()
	defer c.Resume()
	select {
	case <-taken:
		return nil
	case <-c.Ending():
		return c.Cause()
	}
}

func (k *persistentSession) flush() {
	if k.router != nil {
		k.router.Push(false)
	}
	k.feed.flush()
	k.conn.Out.Lock()
	defer k.conn.Out.UnlockForFlush()
	if len(k.answers) > 0 {
		k.due(taskSave)
	}
}

// arrived registers a delivery of the session's queue, and reports whether it must be sent. The
// queue repeats its deliveries after it has lost touch with this node. The outbox is locked.
func (k *persistentSession) arrived(m *flight) bool {
	switch first := k.byOffset[m.offset]; {
	case first == nil:
	case first.stage == stageAbsent:
		m.delivery, k.flights[first.id] = first.delivery, m
	default:
		if first.tags = append(first.tags, m.tags...); first.stage == stageReceived {
			k.received(first)
		}
		return false
	}
	k.byOffset[m.offset] = m
	return true
}

// received handles the client's PUBREC. The outbox is locked.
func (k *persistentSession) received(m *flight) {
	m.stage = stageReceived
	k.settle(m)
	k.due(taskCheck)
}

// due gives the worker a task. The outbox is locked.
func (k *persistentSession) due(t task) {
	if k.tasks |= t; !k.working && k.running {
		k.working = true
		k.worker.Go(func() { k.conn.Guard(k.work) })
	}
}

func (k *persistentSession) work() {
	for {
		k.conn.Out.Lock()
		t := k.tasks
		k.tasks, k.working = 0, t != 0
		k.conn.Out.UnlockForFlush()
		if t == 0 {
			return
		}
		var err error
		if t&taskCheck != 0 {
			err = k.check()
		}
		if t&taskSave != 0 && err == nil {
			err = k.save()
		}
		if err != nil { // the next connection finds out what was committed
			k.conn.End(err)
			return
		}
	}
}

// save commits the state and the new messages, and sends the packets that waited for that.
func (k *persistentSession) save() error {
	c := k.conn
	k.write.Number++
	c.Out.Lock()
	w, answers, flights := k.write, k.answers, k.inStage(stageUnsaved)
	w.State, w.Messages = k.encode(), k.messages
	defer c.CountBacklog(-storeCopies * mqttstore.SizeOf(w.Messages))
	defer c.ReleaseDisk(k.claimed)
	k.messages, k.claimed, k.outdated = nil, 0, false
	if k.router != nil && k.router.HeldBack(k.saveAgain) {
		answers = nil
	} else {
		if k.taken != nil {
			close(k.taken)
		}
		k.answers, k.unsaved, k.taken = nil, 0, nil
	}
	c.Out.UnlockForFlush()
	for began := time.Now(); ; {
		err := c.vhost().MQTTStore().Write(c.VHost, w)
		if err == nil {
			break
		}
		if !errors.Is(err, mqttstore.ErrBusy) || time.Since(began) > attachTime || !tasks.SleepUnless(k.conn.Ending(), retryPause) {
			return storeError(err)
		}
	}
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	for _, a := range answers {
		c.ack(a.Type, a.ID, a.Reason)
	}
	for _, m := range flights {
		m.stage = stageReady
	}
	k.pump()
	return nil
}

// saveAgain has the answers sent that a quota or a full queue has held back.
func (k *persistentSession) saveAgain() {
	k.conn.Out.Lock()
	defer k.conn.Out.UnlockForFlush()
	k.due(taskSave)
}

// inStage returns the flights in some stages, oldest first. The outbox is locked.
func (k *persistentSession) inStage(stages ...stage) (list []*flight) {
	for _, m := range k.flights {
		if slices.Contains(stages, m.stage) {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b *flight) int { return cmp.Compare(a.offset, b.offset) })
	return list
}

// check sends PUBREL for the messages that have left the queue for good.
func (k *persistentSession) check() error {
	c := k.conn
	c.Out.Lock()
	list := k.inStage(stageAbsent, stageReceived)
	c.Out.UnlockForFlush()
	if len(list) == 0 {
		return nil
	}
	k.tend()
	query := queue.Query{Kind: queue.QueryHeld}
	for _, m := range list {
		query.Offsets = append(query.Offsets, m.offset)
	}
	held, err := queue.Ask(k.handle, nil, query)
	if err != nil {
		return c.vhost().QueueError(err, k.name)
	}
	c.Out.Lock()
	defer c.Out.UnlockAndWrite()
	for _, m := range list {
		if _, found := slices.BinarySearch(held.Offsets, m.offset); !found && k.flights[m.id] == m {
			m.stage = stageReleased
			c.ack(wiremqtt.TypePubrel, m.id, wiremqtt.Success)
		}
	}
	if len(held.Offsets) > 0 && k.recheck == nil {
		k.recheck = time.AfterFunc(recheckPause, func() {
			c.Out.Lock()
			defer c.Out.UnlockForFlush()
			k.recheck = nil
			k.due(taskCheck)
		})
	}
	return nil
}

// drain waits for the worker, and spares the next connection needless PUBRELs. It follows stop.
func (k *persistentSession) drain() {
	k.worker.Wait()
	k.conn.Out.Lock()
	save := k.outdated && !k.working
	k.conn.Out.UnlockForFlush()
	if save {
		_ = k.save() // nothing depends on it
	}
}
