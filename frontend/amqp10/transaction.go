package amqp10

import (
	"cmp"
	"encoding/binary"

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
	coordinator *inbound
	pub         *frontend.Publisher
	owed        []settlement  // the outcomes that the client has not settled itself
	failure     error         // why it takes no more messages and cannot commit
	refusal     *wire10.Error // of a queue; written before the commit ends
}

func errNoTransaction() *wire10.Error {
	return failure(unknownTransaction, "the session has no open transaction with this id")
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
		tx := &transaction{id: binary.BigEndian.AppendUint64(nil, s.conn.declared.Add(1)), coordinator: in}
		tx.pub = s.ch.NewPublisher(tx)
		if tx.pub.SelectTx(); s.transactions == nil {
			s.transactions = make(map[string]*transaction)
		}
		s.transactions[string(tx.id)] = tx
		return wire10.State{Code: wire10.CodeDeclared, Transaction: tx.id}, nil
	}
	return wire10.State{Code: wire10.CodeRejected, Error: e}, nil
}

func (s *session) discharge(id []byte, fail bool) *wire10.Error {
	tx := s.transactions[string(id)]
	if tx == nil {
		return errNoTransaction()
	}
	for _, l := range s.links {
		if l.in != nil && l.in.partial && l.in.current.tx == tx {
			tx.doom(failure(illegalState, "link '%s' is in the middle of a message", l.status.Name))
		}
	}
	defer tx.finish(!fail && tx.failure == nil)
	switch {
	case fail:
		return nil
	case tx.failure != nil:
		return failure(rolledBack, "the transaction is rolled back: %s", translate(tx.failure).Description)
	}
	done := make(chan error, 1)
	tx.pub.Commit(func(err error) { done <- err })
	select {
	case err := <-done:
		if err == nil {
			return nil
		}
		// Other queues keep their part, so the condition must not claim a rollback.
		cause := cmp.Or(tx.refusal, failure(internalError, "a queue could not store a settlement"))
		e := failure(cause.Condition, "the transaction is only partly committed: %s", cause.Description)
		e.Info = cause.Info
		return e
	case <-s.conn.Ending():
		return translate(frontend.ErrEnding)
	}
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
	s := tx.coordinator.s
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
