package amqp10

import (
	"cmp"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

const (
	// maxTransactions bounds the open transactions of a session.
	maxTransactions = 16
	// maxOwed bounds the runs of deliveries that a transaction has to settle at its end.
	maxOwed = 1 << 16
)

// transaction is a local transaction (part 4) over the links of one session. It implements
// frontend.Explainer.
type transaction struct {
	id          []byte
	s           *session
	coordinator *inbound       // nil in a branch
	branches    []*transaction // its work in other sessions
	pub         *frontend.Publisher
	owed        []settlement  // the outcomes that the client has not settled itself
	failure     error         // why it takes no more messages and cannot commit
	refusal     *wire10.Error // of a queue; written before the commit ends
}

func errNoTransaction() *wire10.Error {
	return failure(unknownTransaction, "no open transaction has this id")
}

// bodyValue returns the content of a body that is one amqp-value section.
func bodyValue(m *wire10.Message) wire10.Value {
	_, v := wire10.Encoded(m.Body).Described()
	return v
}

// coordinate serves a declare or a discharge.
func (in *inbound) coordinate(m *wire10.Message) (wire10.State, error) {
	var e *wire10.Error
	switch s, v := in.s, bodyValue(m); {
	case in.current.settled:
		return wire10.State{}, failure(illegalState, "a request to a coordinator must not be settled")
	case v.Code() == wire10.CodeDischarge:
		if e = s.discharge(field(v, 0).Bytes(), field(v, 1).Bool()); e == nil {
			return wire10.State{Code: wire10.CodeAccepted}, nil
		}
	case v.Code() != wire10.CodeDeclare:
		e = failure(decodeError, "a coordinator takes only declare and discharge")
	case field(v, 0).Kind() != wire10.Null:
		e = failure(notImplemented, "only local transactions are supported")
	case len(s.transactions) == maxTransactions:
		e = failure(limitExceeded, "a session may have %d open transactions", maxTransactions)
	default:
		tx := s.newTransaction(s.newTransactionID(), in)
		return wire10.State{Code: wire10.CodeDeclared, Transaction: tx.id}, nil
	}
	return wire10.State{Code: wire10.CodeRejected, Error: e}, nil
}

// newTransaction adds a transaction or, without a coordinator, a branch.
func (s *session) newTransaction(id []byte, coordinator *inbound) *transaction {
	tx := &transaction{s: s, id: id, coordinator: coordinator}
	tx.pub = s.ch.NewPublisher(tx)
	if tx.pub.SelectTx(); s.transactions == nil {
		s.transactions = make(map[string]*transaction)
	}
	s.transactions[string(id)] = tx
	return tx
}

func (s *session) discharge(id []byte, fail bool) *wire10.Error {
	tx := s.transactions[string(id)]
	if tx == nil || tx.coordinator == nil {
		return errNoTransaction()
	}
	parts := append([]*transaction{tx}, tx.branches...)
	for _, part := range parts {
		tx.doom(part.prepare())
	}
	defer tx.finish(!fail && tx.failure == nil)
	switch {
	case fail:
		return nil
	case tx.failure != nil:
		return failure(rolledBack, "the transaction is rolled back: %s", translate(tx.failure).Description)
	}
	done := make(chan *wire10.Error, len(parts))
	for _, part := range parts {
		part.pub.Commit(func(err error) { done <- part.explain(err) })
	}
	var first *wire10.Error
	for range parts {
		select {
		case e := <-done:
			first = cmp.Or(first, e)
		case <-s.conn.Ending():
			return translate(frontend.ErrEnding)
		}
	}
	return first
}

// prepare takes in the session's last outcomes, and returns why tx cannot commit.
func (tx *transaction) prepare() error {
	if tx.s.ended {
		return failure(illegalState, "its session on channel %d has ended", tx.s.id)
	}
	tx.s.flush(false)
	for _, l := range tx.s.links {
		if l.in != nil && l.in.current.tx == tx {
			l.in.doomPartial()
		}
	}
	return tx.failure
}

// explain returns what the client is told of the result of a commit.
func (tx *transaction) explain(err error) *wire10.Error {
	if err == nil {
		return nil
	}
	// Other queues keep their part, so the condition must not claim a rollback.
	cause := cmp.Or(tx.refusal, failure(internalError, "a queue could not store a settlement"))
	e := failure(cause.Condition, "the transaction is only partly committed: %s", cause.Description)
	e.Info = cause.Info
	return e
}

// doom records that a message of the transaction has failed. tx may be nil.
func (tx *transaction) doom(err error) {
	if tx != nil && tx.failure == nil {
		tx.failure = err
	}
}

func (tx *transaction) owe(r settlement) error {
	switch n := len(tx.owed); {
	case n > 0 && tx.owed[n-1].join(r):
	case n == maxOwed:
		return failure(limitExceeded, "a transaction may have %d unsettled dispositions", maxOwed)
	default:
		tx.owed = append(tx.owed, r)
	}
	return nil
}

var states = map[queue.Outcome]wire10.State{
	queue.Ack: {Code: wire10.CodeAccepted}, queue.Drop: {Code: wire10.CodeRejected},
	queue.Release: {Code: wire10.CodeReleased}, queue.Requeue: {Code: wire10.CodeModified, Failed: true},
}

// finish drops the messages and requeues the deliveries that are not committed.
func (tx *transaction) finish(committed bool) {
	s := tx.s
	tx.finishBranches(committed)
	delete(s.transactions, string(tx.id))
	tx.doom(errNoTransaction())
	tx.pub.Close()
	for _, r := range tx.owed {
		if !committed {
			r.outcome = queue.Requeue
		}
		s.confirm(r, states[r.outcome])
	}
}

func (tx *transaction) Refused(_ []uint64, why frontend.Refusal) { tx.refusal = refusal(why) }
func (*transaction) Confirm(uint64, uint64, []uint64, bool)      {}
func (*transaction) Return(uint64, block.Record)                 {}
