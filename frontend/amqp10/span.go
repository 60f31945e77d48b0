package amqp10

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// A transaction may span sessions: AMQP.Net Lite gives its coordinator a session of its own. The
// transaction then has a branch in each other session, and its discharge must follow all their
// earlier frames. So from the first frame that names another session's transaction, the connection
// is serial: the reader does the work of the workers itself, and owns all sessions at all times.

// newTransactionID returns the session's channel in two bytes, and a counter in six.
func (s *session) newTransactionID() []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(s.id)<<48|s.conn.declared.Add(1))
}

// declaredOn returns the channel in a transaction's id.
func declaredOn(id []byte) (channel uint16, ok bool) {
	if len(id) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint16(id), true
}

// spans reports whether f names a transaction of another session.
func spans(f *wire10.Frame) bool {
	var id []byte
	if t := new(wire10.Transfer); f.Code == wire10.CodeTransfer && t.Decode(f.Fields) == nil {
		id = t.State.Transaction
	} else if d := new(wire10.Disposition); f.Code == wire10.CodeDisposition && d.Decode(f.Fields) == nil {
		id = d.State.Transaction
	}
	channel, ok := declaredOn(id)
	return ok && channel != f.Channel
}

// transaction returns the session's part of an open transaction, or nil. It adds a branch if needed.
func (s *session) transaction(id []byte) *transaction {
	if tx := s.transactions[string(id)]; tx != nil || !s.conn.serial {
		return tx
	}
	channel, _ := declaredOn(id)
	home := s.conn.sessions[channel]
	if home == nil {
		return nil
	}
	switch tx := home.transactions[string(id)]; {
	case tx == nil:
	case len(s.transactions) == maxTransactions:
		tx.doom(failure(limitExceeded, "a session may have %d open transactions", maxTransactions))
	case len(tx.branches) <= int(s.conn.ChannelMax): // with more, one has ended and tx cannot commit
		branch := s.newTransaction(tx.id, nil)
		tx.branches = append(tx.branches, branch)
		return branch
	}
	return nil
}

// finishBranches leaves out those of ended sessions, which are rolled back already.
func (tx *transaction) finishBranches(committed bool) {
	for _, b := range tx.branches {
		if !b.s.ended {
			b.s.settle()
			b.finish(committed)
			b.s.flush(false)
		}
	}
}
