package frontend

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A node sends its queues no more than the disks can still take (package diskroom). The rest waits in
// its connection's publishBuffer, as for a quota. A claim lasts until the connection's flow counts its bytes.

// lowOnDisk is the reason of a wait for room, in the words of the disk alarm.
const lowOnDisk = "low on disk"

var errLowOnDisk = fmt.Errorf("%w: %s", ErrBlocked, lowOnDisk)

// noWait cancels a wait at once.
var noWait = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (b heldBlock) demand() diskroom.Demand {
	d := diskroom.DemandOf(b.to.Def, b.Block.Size(), b.Block.Persistent > 0)
	if o, ok := b.Flow.(*sequencerFlow); ok {
		return d.Plus(o.Demand)
	}
	return d
}

// sequencerFlow is the queue.Flow of a block for a sequencer. It keeps the room for the copies that
// the sequencer makes until those have arrived.
type sequencerFlow struct {
	*flow
	diskroom.Demand
	left  atomic.Int64 // bytes that Done has yet to return
	ended atomic.Bool
}

// Done implements queue.Flow.
func (o *sequencerFlow) Done(n int) {
	o.flow.Done(n)
	if o.left.Add(-int64(n)) <= 0 && !o.ended.Swap(true) {
		o.countApart(-o.Bytes)
	}
}

// countOnward notes the copies of the current message, which has size bytes and goes to a sequencer in b.
func (p *Publisher) countOnward(b *pendingBlock, size int) {
	for _, q := range p.route.targets {
		d := diskroom.DemandOf(q.Def, size, p.props.persist)
		b.onward = b.onward.Plus(d)
		p.onward += int(d.Bytes)
	}
}

// pass sends the blocks of k on, one by one, until one has to wait for room on the disks. order is held.
func (h *publishBuffer) pass(k *heldPush) quota.Wait {
	for ; len(k.blocks) > 0; k.blocks = k.blocks[1:] {
		b := k.blocks[0]
		h.claim.Demand = b.demand()
		again := h.claim.Try(h.c.flow.idle)
		if again != nil && !tasks.Closed(h.final) {
			// A client that is about to hear of an alarm needs no second notice.
			blocked := h.c.srv.rations.disk.Hopeless(h.claim.Demand) && !h.c.blockDue.Load() && !h.c.blocked.Load()
			return quota.Wait{Over: again, Reason: lowOnDisk, Blocked: blocked}
		}
		switch {
		case h.holdForQueue(b): // which claims the room again, when the queue has some too
			h.claim.Withdraw()
		case again != nil:
			h.claim.Withdraw()
			k.weight += b.weight
			h.sendLast(b)
		default:
			k.weight += b.weight
			h.send(b)
			h.c.flow.adopt(h.claim)
			h.claim = h.c.srv.rations.disk.Claim(diskroom.Demand{})
		}
		k.blocks[0] = heldBlock{}
	}
	return quota.Wait{}
}

// sendWhenRoom sends b once the disks have room. See diskroom.Claim.Await for the rest.
func (h *publishBuffer) sendWhenRoom(b heldBlock, cancel <-chan struct{}, giveUp func() bool) (sent bool) {
	claim := h.c.srv.rations.disk.Claim(b.demand())
	if !claim.Await(h.c.flow.idle, cancel, giveUp) {
		return false
	}
	h.send(b)
	h.c.flow.adopt(claim)
	return true
}

// sendInTurn sends a block of a queue buffer.
func (h *publishBuffer) sendInTurn(b heldBlock) {
	if !h.sendWhenRoom(b, h.final, nil) {
		h.sendLast(b)
	}
}

// sendLast deals with a block that has no room and can wait no longer. Its connection has ended. It is
// dropped only if the client still waited for its confirm, and so knows that it must send it again.
func (h *publishBuffer) sendLast(b heldBlock) {
	h.c.mu.Lock()
	clean := errors.Is(h.c.ended, ErrClosedByClient)
	h.c.mu.Unlock()
	if _, local := h.c.client.(localClient); clean || local || !b.confirms {
		h.send(b)
	} else {
		h.refuse(b)
	}
}

// refuse answers blocks in the place of their queues.
func (h *publishBuffer) refuse(blocks ...heldBlock) {
	for _, b := range blocks {
		h.c.flow.launch(b.Publication) // Answer takes it off again
		b.Chain.Break()
		b.Answer(queue.ErrUnavailable)
	}
}

// awaitDisks lasts while the forced messages of a connection that has ended wait for room. If the node
// stops, or the cluster stops serving, they have a last moment to take their turns.
func (h *publishBuffer) awaitDisks(stopping <-chan struct{}) {
	for s := h.state(); h.weight.Load() > 0 && !tasks.Closed(stopping) && h.clusterServes(); s = h.state() {
		select {
		case <-s.progress:
		case <-time.After(recheck):
		case <-stopping:
		}
	}
	defer time.AfterFunc(recheck, func() { close(h.final) }).Stop()
	h.work.Wait()
}

// claimCommit waits until the disks have room for the whole transaction. release must follow its push.
func (p *Publisher) claimCommit() (release func(), err error) {
	room := p.c.srv.rations.disk
	if len(p.held) == 0 || room.Ample(p.bytes) {
		return func() {}, nil
	}
	var d diskroom.Demand
	for i := range p.held {
		for _, q := range p.held[i].targets {
			one := diskroom.DemandOf(q.Def, p.bytes, true)
			d = diskroom.Demand{Bytes: max(d.Bytes, one.Bytes), Replicated: d.Replicated || one.Replicated}
		}
	}
	claim := room.Claim(d)
	if claim.Try(p.c.flow.idle) != nil {
		p.ch.owner.Waiting()
		if !p.c.awaitClaim(&claim) {
			return nil, ErrEnding
		}
	}
	return func() { p.c.flow.adopt(claim) }, nil
}

// awaitClaim stops the reader until a claim succeeds. It returns false if the connection ends first.
func (c *Conn) awaitClaim(claim *diskroom.Claim) bool {
	h := c.ensurePublishBuffer()
	c.Suspend()
	defer c.Resume()
	defer h.setAside()()
	defer h.tell(byQueue, "")
	return claim.Await(c.flow.idle, c.interrupt, func() bool {
		h.tell(byQueue, lowOnDisk)
		return false
	})
}

// ClaimDisk waits until the disks have room for n bytes that the protocol writes to a Raft log without
// a Publisher. Before it blocks it calls waiting, which must bring about the release of earlier claims.
// The error is that of waiting, or ErrEnding.
func (c *Conn) ClaimDisk(n int, waiting func() error) error {
	room := c.srv.rations.disk
	claim := room.Claim(diskroom.Demand{Bytes: int64(n), Replicated: true})
	if !room.Ample(n) && claim.Try(c.flow.idle) != nil {
		if err := waiting(); err != nil {
			claim.Withdraw()
			return err
		}
		if !c.awaitClaim(&claim) {
			return ErrEnding
		}
	}
	c.claimedDisk.Add(int64(n))
	c.flow.countApart(int64(n))
	c.flow.adopt(claim)
	return nil
}

// ReleaseDisk follows ClaimDisk when n of the bytes are written or given up. It must not be called after
// Client.Release.
func (c *Conn) ReleaseDisk(n int) {
	if n > 0 {
		c.claimedDisk.Add(-int64(n))
		c.flow.countApart(-int64(n))
	}
}
