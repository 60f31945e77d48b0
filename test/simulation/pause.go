package simulation

import (
	"errors"
	"sync"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pauseQueues pauses and resumes the queue of each lane. It overlaps with the events of all tracks.
const pauseQueues part = "pause"

func (s scenario) pauseEvents(focus parts) []event {
	rng := s.random(pauseQueues)
	if !focus.has(pauseQueues) && (len(focus) > 0 || rng.IntN(4) > 0) {
		return nil
	}
	return []event{{pauseQueues, calmStart + upTo(rng, 6*time.Second), upTo(rng, 14*time.Second), rng.IntN(60)}}
}

func (w *world) pauseLanes(e event) {
	var all sync.WaitGroup
	for _, l := range w.lanes {
		if l.has(mqttClean) {
			continue
		}
		all.Go(func() {
			if err := w.record(pauseQueues, l.vhost, func() error { return w.pauseLane(l, e) }); err != nil {
				w.violate("operation", "pause of lane %s: %v", l.vhost, err)
			}
		})
	}
	all.Wait()
}

// pauseLane requires that nothing which is published during the pause arrives before its end.
func (w *world) pauseLane(l *lane, e event) error {
	nodes, asked := w.members(), w.now()
	_, err := nodes[e.Node%len(nodes)].Admin().PauseQueue(w.call(), &adminv1.PauseQueueRequest{Vhost: l.vhost, Name: l.queue()})
	from := w.now()
	time.Sleep(e.For)
	w.locked(func() {
		if w.disturbed(span{asked, from}) { // a node that is cut off learns of the pause later
			err = nil
			return
		}
		l.paused = span{from, w.now()}
		c := newChecker(&w.history, l)
		for _, d := range l.deliveries {
			if c.sent[d.id] != nil && c.first(d.id).from > from {
				c.report("paused", "a paused queue has delivered a message", d.id)
			}
		}
		w.violations = append(w.violations, c.found...)
	})
	return errors.Join(err, w.resume(l.vhost, l.queue()))
}

func (w *world) resume(vhost, queue string) error {
	return eventually(func() error {
		return failure(w.admin().ResumeQueue(w.call(), &adminv1.ResumeQueueRequest{Vhost: vhost, Name: queue}))
	})
}

// resumeRestored requires that the copy of a lane is paused if the lane was throughout the backup.
func (w *world) resumeRestored(l *lane, vhost string) {
	r, err := w.admin().GetQueue(w.call(), &adminv1.GetQueueRequest{Vhost: vhost, Name: l.queue()})
	if r.GetQueue().GetPaused() {
		w.require("backup", w.resume(vhost, l.queue()))
	} else if l.paused.from < w.saved.from && w.saved.to < l.paused.to {
		w.violate("paused", "the restored queue of lane %s is not paused: %v", l.vhost, err)
	}
}
