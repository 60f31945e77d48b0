package queue

import enginev1 "github.com/brokerd/brokerd/proto/engine/v1"

// A node cannot know whether a former leader stored a requeue that it did not confirm. So it repeats
// the requeue with the Piece.Attempts of the delivery. A message that has more attempts by now was
// counted already, and keeps its count and its retry time.

// queryRecount answers QueryRecount. It does not wait for Begin, which would deliver the messages.
func (q *Queue) queryRecount(r *enginev1.RecountRequest) (_ Answer, err error) {
	q.call(func() {
		switch {
		case q.life.ended():
			err = q.life.refusal()
		case !q.may(requeue):
			err = ErrUnavailable
		default:
			q.recountAll(r.GetRequeues())
		}
	})
	return Answer{Response: &enginev1.RecountResponse{}}, err
}

func (q *Queue) recountAll(requeues []*enginev1.Requeue) {
	var abandoned []Range
	for _, v := range requeues {
		if Outcome(v.Outcome) == Abandon {
			abandoned = append(abandoned, Range{v.First, v.Last})
		}
	}
	q.isolation.blame(abandoned)
	for _, v := range requeues {
		for _, live := range q.backlog.stillLive([]Range{{v.First, v.Last}}) {
			for offset := live.First; offset <= live.Last; offset++ {
				q.recount(offset, v)
			}
		}
	}
}

// recount applies v to one message.
func (q *Queue) recount(offset uint64, v *enginev1.Requeue) {
	b, i := q.backlog.locate(offset)
	if b == nil || b.attemptsOf(i).total() > v.Attempts {
		return
	}
	r, how := Range{offset, offset}, Outcome(v.Outcome)
	failed := q.set.fails(how) && !q.lenient()
	counts := failed || q.opts.Replicated
	if counts {
		// Earlier attempts may be missing too. Their nodes come too late for them now.
		a := b.attemptsOf(i)
		if missing := v.Attempts - a.total(); failed && !q.set.ReturnsAreFree {
			a.failed += missing
		} else {
			a.free += missing
		}
		b.setAttempts(i, a)
		q.correctCount(r, how, v.Metered)
	}
	if n, _ := q.backlog.reclaim([]Range{r}, nil); n > 0 {
		q.requeue(r, true, how)
		q.groups.note(change{Range: r})
		q.backlog.unackedN--
	} else if counts { // a client holds it again
		b.setAttempts(i, b.attemptsOf(i).next(failed))
		q.log.markDirty(b)
	}
}
