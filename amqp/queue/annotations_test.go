package queue

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// pieces is a sink that also keeps its last piece.
type pieces struct {
	sink
	last Piece
}

func (s *pieces) Deliver(_ *Consumer, list []Piece) { s.last = list[len(list)-1] }

// modify has a link take the first message, annotate it and return it. It returns the delivery.
func (j *journey) modify(key string, how Outcome) Piece {
	s := &pieces{sink: sink{room: 1}}
	c := &Consumer{Receiver: s, Metered: true}
	if err := j.q.Consume(c); err != nil {
		j.t.Fatal(err)
	}
	j.log.flush(j.q)
	b, start := wire10.Begin(nil)
	r := Range{s.last.First, s.last.First}
	committing(j.log, j.q, func() {
		b = wire10.EndMap(wire10.AppendSymbol(wire10.AppendSymbol(b, key), "value"), start)
		if a, err := j.q.Query(nil, Query{Kind: QueryAnnotate, Range: r, Annotations: b}); err != nil || a.Full {
			j.t.Errorf("annotating: %+v, %v", a, err)
		}
	})
	j.q.Settle(&Settlement{Consumer: c, Outcome: how, Ranges: []Range{r}})
	j.q.Cancel(c)
	j.q.FlushGone()
	j.log.flush(j.q)
	return s.last
}

func (j *journey) expectNoNotes() {
	for d := range j.log.states {
		if isAnnotations(d.Base) {
			j.t.Errorf("the log has the note %x", d.Base)
		}
	}
}

func TestNotesOutliveTheEngine(t *testing.T) {
	crash, convert, move := func(j *journey) { j.restarted(false) }, func(j *journey) { j.convertQueue(true) }, (*journey).move
	for name, steps := range map[string][]func(*journey){
		"restart":    {(*journey).stop, crash},
		"move":       {move, func(j *journey) { move(j); crash(j) }},
		"replicated": {convert, crash, (*journey).stop, move, crash},
	} {
		t.Run(name, func(t *testing.T) {
			j := newJourney(t, 2)
			defer func() { j.q.Drop() }()
			j.opts.Settings.DeliveryLimit = 100 // both types count then
			j.add(6)
			for i, step := range steps {
				key := "x-step" + string(rune('0'+i))
				j.modify(key, Requeue)
				step(j)
				p := j.modify("x-other", Release)
				if !bytes.Contains(p.Records, []byte(key)) || !bytes.Contains(p.Records, []byte("x-step0")) || p.Failures != uint32(i+1) {
					t.Fatalf("after step %d: delivery count %d, record %q", i, p.Failures, p.Records)
				}
			}
			committing(j.log, j.q, func() { _, _ = j.q.Purge() })
			j.expectNoNotes()
		})
	}
}

func TestNoteWithoutMessageIsDeleted(t *testing.T) {
	j := newJourney(t, 0)
	j.add(1)
	j.log.fail = func(op *block.Op) error {
		if op.Kind == block.OpState && len(op.Records) == 0 {
			return errDisk
		}
		return nil
	}
	j.modify("x-a", Ack)
	j.log.heal()
	j.restarted(false)
	j.log.flush(j.q)
	j.expectNoNotes()
	j.q.Drop()
}

func TestNotesStayInMemoryBesideOlderNodes(t *testing.T) {
	j := newJourney(t, 0)
	j.opts.Features.StoresAnnotations = func() bool { return false }
	j.stop()
	j.add(1)
	if j.modify("x-a", Requeue); !bytes.Contains(j.modify("x-b", Requeue).Records, []byte("x-a")) {
		t.Error("the annotation is lost")
	}
	j.expectNoNotes()
	j.move()
	j.expectNoNotes()
	j.q.Drop()
}
