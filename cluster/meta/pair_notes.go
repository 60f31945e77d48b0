package meta

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/internal/sorted"
)

// PairNotes is a table in which a cluster keeps values about its pair, as JSON. Each is a global
// parameter, so that earlier releases can still read the metadata. No listing shows them, and they
// stay in their cluster.
type PairNotes[T any] string

const pairNotePrefix = "standby-note-"

func (t PairNotes[T]) component() string { return pairNotePrefix + string(t) }

func (p *Parameter) isPairNote() bool {
	return p.VHost == "" && strings.HasPrefix(p.Component, pairNotePrefix)
}

// Hidden reports whether p is a note of the broker, which listings and events leave out.
func (p *Parameter) Hidden() bool { return p.isPairNote() || p.isPruneNote() || p.UndoGuard() != nil }

// Put returns the command that stores v.
func (t PairNotes[T]) Put(name string, v T) Command {
	value, _ := json.Marshal(v) // plain data always encodes
	return PutParameter{Parameter{Component: t.component(), Name: name, Value: value}}
}

// Delete returns the command that removes a value. It fails with ErrNoParameter if there is none.
func (t PairNotes[T]) Delete(name string) Command {
	return DeleteParameter{Component: t.component(), Name: name}
}

// All returns the values by their names.
func (t PairNotes[T]) All(s *State) map[string]T {
	all := map[string]T{}
	for p := range sorted.Under(s.parameters, key("", t.component())) {
		var v T
		if json.Unmarshal(p.Value, &v) == nil {
			all[p.Name] = v
		}
	}
	return all
}

// Notice tells a standby what it cannot see in its primary's definitions and messages. The primary
// stores it before the event, which may then still fail, and deletes it when the standby has acted.
type Notice struct {
	Kind        NoticeKind
	VHost, Name []byte // of a queue; JSON would change a string that is not UTF-8
	VHostID     uint64
	Queue       uint64 // the ID of the queue with that name, or 0
	At          time.Time
}

// NoticeKind is the event of a Notice. The numbers are stored.
type NoticeKind uint8

// The kinds.
const (
	QueueLost    NoticeKind = iota + 1 // it is deleted because its data is out of reach
	MessagesLost                       // it goes on, but may lack confirmed messages
	QueueErased                        // a user deletes it, and wants nothing kept
	UndoErased                         // a user erases what undo keeps under its name
)

// IsLoss reports whether no user has wanted the event.
func (k NoticeKind) IsLoss() bool { return k == QueueLost || k == MessagesLost }

// Notices are named by NoticeName.
const Notices PairNotes[Notice] = "notice"

// NoticeName returns the name for a notice about a vhost. token must be unique.
func NoticeName(vhost, token string) string { return strconv.Quote(vhost) + token }

// NoticesIn counts the notices about a vhost.
func (s *State) NoticesIn(vhost string) (n int) {
	prefix := NoticeName(vhost, "")
	for p := range sorted.Under(s.parameters, key("", Notices.component())) {
		if strings.HasPrefix(p.Name, prefix) {
			n++
		}
	}
	return n
}

// QueuesDeletedBy returns the queues and stores that c would delete, cascades included.
func (s *State) QueuesDeletedBy(c Command) (list []*Queue) {
	t := newTxn(s)
	_, _ = c.apply(t) // a command that fails changes nothing
	for _, change := range t.changes {
		if q, ok := change.Before.(*Queue); ok && change.Deleted() {
			list = append(list, q)
		}
	}
	return list
}
