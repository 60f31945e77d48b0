package frontend

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// modelTx is a transaction as the model knows it.
type modelTx struct {
	unstored int  // copies of its messages that no queue has answered for
	refused  bool // by a queue
	answers  []error
}

// modelQueue notes the numbers of its messages, and leaves the answers to the model.
type modelQueue struct {
	testfront.TakingQueue
	m               *txModel
	name            string
	open, want, got []uint64 // open are those of the open transaction
}

// unanswered is a publication that waits in a queue.
type unanswered struct {
	*queue.Publication
	tx *modelTx
}

func (q *modelQueue) Publish(p *queue.Publication) {
	for rest := p.Block.Records; len(rest) > 0; {
		var rec block.Record
		n, err := block.Parse(rest, p.Block.Tail, &rec)
		check(err)
		q.got = append(q.got, binary.BigEndian.Uint64(rec.Body))
		rest = rest[min(n, len(rest)):]
	}
	q.m.waiting = append(q.m.waiting, unanswered{p, q.m.tx})
}

type txModel struct {
	t         *testing.T
	draw      testawkward.Source
	r         *rig
	pub       *Publisher
	queues    []*modelQueue
	last      uint64   // the number of a message
	tx        *modelTx // the open one
	committed []*modelTx
	waiting   []unanswered
}

// TestTransactionModel commits transactions of sizes around the limits of a push and of a block, to
// queues that answer late and in any order. A commit is answered exactly when its last copy is, and
// fails if any was refused. The queues get the committed messages in order, and no others.
func TestTransactionModel(t *testing.T) {
	t.Parallel()
	draw := testawkward.New(testwait.Rand(t))
	for _, queues := range testawkward.Around(manyTargets) {
		m := &txModel{t: t, draw: draw, r: newRig(t, &testfront.Sink{}), tx: new(modelTx)}
		m.r.Exchange("all", "fanout")
		for _, name := range draw.Names(queues, testawkward.NotEmpty) {
			q := &modelQueue{m: m, name: name}
			m.queues = append(m.queues, q)
			m.r.Queue(name, q)
			m.r.Bind("all", name, "")
		}
		m.pub = m.r.open(1).pub
		m.pub.SelectTx()
		for range testwait.Rounds(24) {
			for range testawkward.Pick(draw, 0, 1, 1, 2) {
				m.publish()
			}
			testawkward.Pick(draw, m.commit, m.commit, m.commit, m.rollBack)()
			m.answer(testawkward.Pick(draw, 0, len(m.waiting)/2, len(m.waiting)))
		}
		m.answer(len(m.waiting))
		for _, q := range m.queues {
			if !slices.Equal(q.got, q.want) {
				t.Fatalf("queue %q has %v, want %v", q.name, q.got, q.want)
			}
		}
	}
}

// publish sends messages of one size to one queue or to all.
func (m *txModel) publish() {
	exchange, targets := "all", m.queues
	if testawkward.Pick(m.draw, false, true) {
		exchange, targets = "", []*modelQueue{testawkward.Pick(m.draw, m.queues...)}
	}
	body := make([]byte, m.draw.Size(block.SharedBody, block.LargeBody, block.TargetLen))
	total := testawkward.Pick(m.draw, 0, m.draw.Size(maxPendingBytes))
	for range 1 + total/len(body)/len(targets) {
		m.last++
		binary.BigEndian.PutUint64(body, m.last)
		m.r.feed(testfront.Publish(1, exchange, targets[0].name, string(body)))
		for _, q := range targets {
			q.open = append(q.open, m.last)
			m.tx.unstored++
		}
	}
}

func (m *txModel) commit() {
	tx := m.tx
	m.committed = append(m.committed, tx)
	m.pub.Commit(func(err error) { tx.answers = append(tx.answers, err) })
	for _, q := range m.queues {
		q.want = append(q.want, q.open...)
	}
	m.begin()
}

func (m *txModel) rollBack() {
	m.pub.Rollback()
	m.begin()
}

func (m *txModel) begin() {
	m.tx = new(modelTx)
	for _, q := range m.queues {
		q.open = nil
	}
	m.check()
}

// answer lets the queues store n publications, or now and then refuse one.
func (m *txModel) answer(n int) {
	refuse := testawkward.Pick(m.draw, false, false, true)
	for range n {
		p := testawkward.Pick(m.draw, m.waiting...)
		m.waiting = slices.DeleteFunc(m.waiting, func(other unanswered) bool { return other == p })
		p.tx.unstored -= p.Block.Count
		if p.Batch != nil {
			if refuse {
				p.Batch.Refuse(p.Batch.First)
			}
			p.Batch.Done()
		}
		p.Flow.Done(p.Block.Size())
		p.tx.refused, refuse = p.tx.refused || refuse, false
		m.check()
	}
}

func (m *txModel) check() {
	for i, tx := range m.committed {
		waits := tx.unstored > 0 && len(tx.answers) == 0
		ended := tx.unstored == 0 && len(tx.answers) == 1 && (tx.answers[0] != nil) == tx.refused
		if !waits && !ended {
			m.t.Fatalf("commit %d has the answers %v, with %d copies not stored; refused: %v", i, tx.answers, tx.unstored, tx.refused)
		}
	}
}
