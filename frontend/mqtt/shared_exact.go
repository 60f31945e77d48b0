package mqtt

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

// QoS 2 in a shared subscription (MQTT 5, 4.8.2). A member takes each message in the store first, so
// that no other sends it. In the same step the store puts a copy into the session's queue, where it
// is like any message with QoS 2. A clean session gets QoS 1: what it took would end with it.

const (
	// A copy has this in place of its exchange, followed by the options and the identifier of the
	// subscription. Clients cannot declare such an exchange.
	takenPrefix = "amq.shared."
	takenFormat = takenPrefix + "%d.%d"
	// maxTaken is the size of the largest record that the store accepts. Others go out with QoS 1.
	maxTaken = 32 << 20
	// copyTime bounds the wait for a copy, which the session's queue may have dropped.
	copyTime = 5 * time.Second
)

// takings is guarded by the outbox's lock.
type takings struct {
	taking bool // a request to the store is in flight
	// originals holds the delivery tags of messages whose copies are under way. They are settled with
	// the copies, so that the prefetch limit paces the member.
	originals []uint64
	overdue   *time.Timer
}

// take asks the store for the head of the line, and for the messages of its queue behind it. The
// outbox is locked.
func (f *feed) take() {
	if f.taking {
		return
	}
	from, size := f.line[0].from, 0
	t := mqttstore.Take{Queue: from.handle.ID(), Token: rand.Uint32(), To: f.persistent.handle.ID()}
	var list []*flight
	for _, m := range f.line[:f.matched] {
		if m.stage != stageUntaken || m.from != from || size > maxUnsaved {
			continue
		}

		var r block.Record
		_, _ = block.Parse(m.record, m.tail, &r) // match has checked it
		r.Exchange = fmt.Appendf(nil, takenFormat, from.shared.options, from.shared.id)
		o := mqttstore.Offer{Offset: m.offset, Redelivered: m.redelivered, Record: block.AppendRecord(make([]byte, 0, r.Len()), &r)}
		list, t.Offers, size = append(list, m), append(t.Offers, o), size+len(o.Record)
	}
	f.taking = true
	go f.conn.Guard(func() {
		taken, err := f.ask(t)
		if err != nil {
			f.conn.End(err)
			return
		}
		f.took(list, taken.Won)
		f.forget(from, taken.Old)
	})
}

// ask repeats a request while the store is busy.
func (f *feed) ask(t mqttstore.Take) (mqttstore.Taken, error) {
	for began := time.Now(); ; {
		taken, err := f.conn.vhost().MQTTStore().Take(f.conn.VHost, t)
		if !errors.Is(err, mqttstore.ErrBusy) || time.Since(began) > attachTime {
			return taken, storeError(err)
		}
		if !tasks.SleepUnless(f.conn.Ending(), retryPause) {
			return taken, frontend.ErrEnding
		}
	}
}

// took lets the line go on after the store's answer.
func (f *feed) took(list []*flight, won []bool) {
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockAndWrite()
	for i, m := range list {
		if m.stage = stageUnwanted; won[i] {
			f.originals, m.tags = append(f.originals, m.tags...), nil
		}
	}
	if len(f.originals) > 0 && f.overdue == nil {
		f.overdue = time.AfterFunc(copyTime, f.giveUpCopies)
	}
	f.taking = false
	f.pump()
}

// giveUpCopies settles the originals, unless the copies wait for the client, or in a session's queue
// that is paused or has a delivery rate.
func (f *feed) giveUpCopies() {
	session, _ := f.persistent.handle.Status() // a queue that does not answer counts as empty
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockAndWrite()
	if w := &f.conn.window; f.running && (w.used >= w.size || session.Ready > 0) {
		f.overdue.Reset(copyTime)
		return
	}
	f.finished, f.originals, f.overdue = append(f.finished, f.originals...), nil, nil
	f.pump()
}

// settleTaken settles the messages that no other member may get. The outbox is locked.
func (f *feed) settleTaken() {
	f.finished, f.originals = append(f.finished, f.originals...), nil
	for _, m := range f.flights {
		f.finished, m.original = append(f.finished, m.original...), nil
	}
}

// forget tells the store which of some messages have left their queue. After a failure it asks again.
func (f *feed) forget(from *source, old []uint64) {
	if len(old) == 0 {
		return
	}
	held, err := queue.Ask(from.handle, nil, queue.Query{Kind: queue.QueryHeld, Offsets: old})
	if err != nil || len(held.Offsets) == len(old) {
		return
	}
	_, _ = f.ask(mqttstore.Take{Queue: from.handle.ID(), Gone: slices.DeleteFunc(old, func(offset uint64) bool {
		_, found := slices.BinarySearch(held.Offsets, offset)
		return found
	})})
}
