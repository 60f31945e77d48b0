package history

import (
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// fates are the events for what an engine reports.
var fates = [...]struct {
	kind   Kind
	detail string
}{
	queue.FateRefused:   {Refused, "the queue is full"},
	queue.FateDuplicate: {Duplicate, "dropped by deduplication"},
	queue.FateRejected:  {Dropped, "the queue has no dead-letter exchange"},
	queue.FateExpired:   {Expired, ""},
	queue.FateOverflow:  {Dropped, "the queue is full"},
	queue.FateExhausted: {Dropped, "the delivery limit is reached"},
	queue.FatePurged:    {Purged, "see the audit trail"},
	queue.FateDeleted:   {Dropped, "the queue was deleted"},
	queue.FateDamaged:   {Dropped, "damaged on disk"},
}

// Observer returns the observer for the engine of q.
func (r *Recorder) Observer(q *meta.Queue) queue.Observer { return &observer{r, q} }

type observer struct {
	recorder *Recorder
	def      *meta.Queue
}

func (o *observer) Active() bool { return o.recorder.On() }

func (o *observer) Enqueued(p queue.Piece) {
	s := o.recorder.source(o.def, Client{}, "")
	o.recorder.addEach(&s, Enqueued, &p)
}

func (o *observer) Declined(why queue.Fate, properties []byte) {
	s := o.recorder.source(o.def, Client{}, fates[why].detail)
	o.recorder.add(time.Now(), &s, entry{kind: fates[why].kind, Message: idsIn(properties)})
}

func (o *observer) Left(why queue.Fate, offsets queue.Range) {
	o.recorder.addRange(o.recorder.source(o.def, Client{}, fates[why].detail), fates[why].kind, offsets)
}
