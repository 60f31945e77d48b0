package meta

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// MaxFormer is the greatest length of Queue.Former and Exchange.Former.
const MaxFormer = 8

// ArgumentsDigest identifies the present and former arguments of an object. It is never 0.
func ArgumentsDigest(arguments []byte, former [][]byte) uint64 {
	h := hasher(nil).bytes(arguments)
	for _, f := range former {
		h = h.bytes(f)
	}
	return xxhash.Sum64(h) | 1
}

// Alters reports whether c gives an exchange, or a queue that a client has declared, other present or
// former arguments.
func (c Change) Alters() bool {
	switch is := c.After.(type) {
	case *Queue:
		was, _ := c.Before.(*Queue)
		return was != nil && is.Role() == RoleOrdinary && !is.Hidden() && differ(was.Arguments, is.Arguments, was.Former, is.Former)
	case *Exchange:
		was, _ := c.Before.(*Exchange)
		return was != nil && differ(was.Arguments, is.Arguments, was.Former, is.Former)
	}
	return false
}

func differ(a, b []byte, formerA, formerB [][]byte) bool {
	return !bytes.Equal(a, b) || !slices.EqualFunc(formerA, formerB, bytes.Equal)
}

// SetQueueArguments replaces the present and the former arguments of a queue. Only those that a
// policy could set as well may differ. Errors: ErrNoQueue, ErrArgumentsChanged.
type SetQueueArguments struct {
	ID        uint64
	Arguments []byte
	Former    [][]byte
	// Replaces is the ArgumentsDigest that the queue must have, or 0 for any. The broker leaves it
	// out where it alone decides the arguments, so that older nodes can apply the command.
	Replaces uint64
}

func (c SetQueueArguments) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, idError(ErrNoQueue, c.ID)
	}
	if c.Replaces != 0 && c.Replaces != ArgumentsDigest(old.Arguments, old.Former) {
		return Result{}, &NameError{Err: ErrArgumentsChanged, VHost: old.VHost, Name: old.Name}
	}
	q := *old
	q.Arguments, q.Former = c.Arguments, c.Former
	t.replaceQueue(old, &q)
	return Result{Queue: &q}, nil
}

func (c SetQueueArguments) encode() *metav1.Command {
	m := &metav1.Queue{Id: c.ID, Arguments: c.Arguments, Former: c.Former, Replaces: c.Replaces}
	return &metav1.Command{Kind: &metav1.Command_SetQueueArguments{SetQueueArguments: m}}
}

func decodeSetQueueArguments(m *metav1.Queue) Command {
	return SetQueueArguments{ID: m.GetId(), Arguments: m.GetArguments(), Former: m.GetFormer(), Replaces: m.GetReplaces()}
}

// SetExchangeArguments is SetQueueArguments for an exchange. Its stores keep their copies of the
// arguments, of which they read none that may differ. Errors: ErrNoExchange, ErrArgumentsChanged.
type SetExchangeArguments struct {
	VHost, Name string
	Arguments   []byte
	Former      [][]byte
	Replaces    uint64 // the ArgumentsDigest that the exchange must have
}

func (c SetExchangeArguments) apply(t *txn) (Result, error) {
	old, ok := find(t.exchanges, c.VHost, c.Name)
	if !ok {
		return Result{}, &NameError{Err: ErrNoExchange, VHost: c.VHost, Name: c.Name}
	}
	if c.Replaces != ArgumentsDigest(old.Arguments, old.Former) {
		return Result{}, &NameError{Err: ErrArgumentsChanged, VHost: c.VHost, Name: c.Name}
	}
	x := *old
	x.Arguments, x.Former = c.Arguments, c.Former
	t.replaceExchange(old, &x)
	return Result{Exchange: &x}, nil
}

func (c SetExchangeArguments) encode() *metav1.Command {
	m := &metav1.Exchange{Vhost: []byte(c.VHost), Name: []byte(c.Name), Arguments: c.Arguments, Former: c.Former, Replaces: c.Replaces}
	return &metav1.Command{Kind: &metav1.Command_SetExchangeArguments{SetExchangeArguments: m}}
}

func decodeSetExchangeArguments(m *metav1.Exchange) Command {
	return SetExchangeArguments{VHost: string(m.GetVhost()), Name: string(m.GetName()),
		Arguments: m.GetArguments(), Former: m.GetFormer(), Replaces: m.GetReplaces()}
}
