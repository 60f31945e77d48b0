package frontend

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
)

// oddQuorum knows queues with odd ids as quorum queues, and counts the lookups.
type oddQuorum struct {
	Access
	lookups int
}

func (a *oddQuorum) IsQuorum(id uint64) bool { a.lookups++; return id%2 == 1 }

type numberedQueue struct {
	queue.Handle
	id uint64
}

func (h numberedQueue) ID() uint64             { return h.id }
func (numberedQueue) Settle(*queue.Settlement) {}

func TestAcknowledgedByQueueType(t *testing.T) {
	t.Parallel()
	access, srv := &oddQuorum{}, &Server{}
	d := (&Conn{srv: srv, stats: srv.statsOf(&localNames), Access: access}).newChannel(1, nil).Deliveries
	d.statsOfGet(numberedQueue{id: 1})
	for id := uint64(1); id <= 3; id++ {
		d.settled = append(d.settled, &queue.Settlement{Handle: numberedQueue{id: id}, Ranges: []queue.Range{{First: 1, Last: id}}})
	}
	d.push(false)
	if s := srv.Stats(); s.Messages[msgstat.Acknowledged] != 6 || s.Quorum[msgstat.Acknowledged] != 4 || access.lookups != 3 {
		t.Errorf("%d acknowledged, %d of quorum queues, %d lookups, want 6, 4 and 3", s.Messages[msgstat.Acknowledged], s.Quorum[msgstat.Acknowledged], access.lookups)
	}
}
