package meta

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// The bounds of a Transaction. It is applied in one go, so they bound the time for which a node
// applies nothing else, and the memory that it needs for that.
const (
	maxTransactionCommands = 1 << 15
	maxTransactionBytes    = 32 << 20 // of the encoded commands, before compression

	// transactionSlack is the part of MaxCommandLen that is left for what surrounds the commands.
	transactionSlack = 64 << 10
)

// Transaction applies all of its commands or none. They are in one entry of the log, so no State has
// only a part of them. Errors: ErrChanged, and the first error of a command.
type Transaction struct {
	Commands []Command // no Transaction among them
	// Effect is what the proposer has foreseen, or nil for any; see Draft.
	Effect *Effect
}

// Effect is a digest of the objects that commands replace or delete, as they were before. It leaves
// out what changes without a user: where queues are, and the temporary objects of a cascade. Members
// compare it when they apply the log, so its definition is a stored format.
type Effect struct {
	// Creations makes new objects count too, so that nobody else may have declared them first.
	Creations bool
	Sum       uint64
}

// Add counts the changes that c has made.
func (e *Effect) Add(c Command, changes []Change) {
	for _, change := range changes {
		switch {
		case change.Created() && e.Creations:
			e.Sum += xxhash.Sum64(change.After.key())
		case change.Deleted() && deletionCounts(c, change.Before):
			e.Sum += definitionHash(change.Before) + identityOf(change.Before)
		case !change.Created() && !change.Deleted():
			e.Sum += definitionHash(change.Before)
		}
	}
}

// deletionCounts reports whether c names the entity, or takes it along although it is meant to last.
func deletionCounts(c Command, entity Entity) bool {
	var named bool
	switch entity.(type) {
	case *Binding:
		_, named = c.(Unbind)
		return named || ManagedBy(entity) != ""
	case *Queue:
		_, named = c.(DeleteQueue)
	case *Exchange:
		_, named = c.(DeleteExchange)
	}
	class := ClassOf(entity)
	return named || class == ClassTopology || class == ClassRule || ManagedBy(entity) != ""
}

// definitionHash is entityHash over what a user defines.
func definitionHash(entity Entity) uint64 {
	switch e := entity.(type) {
	case *Queue:
		unplaced := *e
		unplaced.ID, unplaced.Leader, unplaced.Group = 0, "", 0
		return entityHash(&unplaced)
	case *VHost:
		h := hasher(nil).text(e.Description, e.DefaultQueueType).text(e.Tags...).flag(e.Tracing).flag(e.Protected)
		return entityHash(e) + xxhash.Sum64(h.flag(e.MergesPolicies()))
	}
	return entityHash(entity)
}

// identityOf tells a queue or a vhost from a later one with the same definition.
func identityOf(entity Entity) uint64 {
	switch e := entity.(type) {
	case *Queue:
		return e.ID
	case *VHost:
		return e.ID
	}
	return 0
}

func (c Transaction) apply(t *txn) (Result, error) {
	inner := newTxn(t.commit(0)) // it copies what it changes, so t stays as it is
	var effect Effect
	if c.Effect != nil {
		effect.Creations = c.Effect.Creations
	}
	for _, command := range c.Commands {
		before := len(inner.changes)
		if _, err := command.apply(inner); err != nil {
			return Result{}, err
		}
		effect.Add(command, inner.changes[before:])
	}
	if c.Effect != nil && effect != *c.Effect {
		return Result{}, ErrChanged
	}
	inner.changes = append(t.changes, inner.changes...)
	*t = *inner
	return Result{}, nil
}

// Fits reports whether c is small enough to be proposed.
func (c Transaction) Fits() bool {
	if len(c.Commands) > maxTransactionCommands {
		return false
	}
	const room = MaxCommandLen - transactionSlack
	batch, size := new(metav1.Batch), 0
	for _, command := range c.Commands {
		m := command.encode()
		batch.Commands = append(batch.Commands, m)
		size += proto.Size(m) + 8 // with its tag and length
		if size > maxTransactionBytes {
			return false
		}
	}
	if snappy.MaxEncodedLen(size) <= room {
		return true
	}
	return len(pack(batch)) <= room
}

// pack compresses commands, whose names repeat. If they cannot be encoded it returns nil, which no
// Transaction is proposed with; see Group.ProposeAs.
func pack(batch *metav1.Batch) []byte {
	data, err := proto.Marshal(batch)
	if err != nil {
		return nil
	}
	return snappy.Encode(nil, data)
}

func (c Transaction) encode() *metav1.Command {
	batch := &metav1.Batch{Commands: make([]*metav1.Command, len(c.Commands))}
	for i, command := range c.Commands {
		batch.Commands[i] = command.encode()
	}
	m := &metav1.Transaction{Commands: pack(batch)}
	if c.Effect != nil {
		m.Effect, m.Creations = &c.Effect.Sum, c.Effect.Creations
	}
	return &metav1.Command{Kind: &metav1.Command_Transaction{Transaction: m}}
}

func decodeTransaction(m *metav1.Transaction) (Command, error) {
	if n, err := snappy.DecodedLen(m.GetCommands()); err != nil || n > maxTransactionBytes {
		return nil, fmt.Errorf("%w: a transaction is damaged or too large", ErrIncompatible)
	}
	var batch metav1.Batch
	data, err := snappy.Decode(nil, m.GetCommands())
	if err == nil {
		err = proto.Unmarshal(data, &batch)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: transaction: %w", ErrIncompatible, err)
	}
	c := Transaction{Commands: make([]Command, len(batch.GetCommands()))}
	for i, command := range batch.GetCommands() {
		if c.Commands[i], err = decodeCommand(command); err != nil {
			return nil, err
		}
	}
	if m.Effect != nil {
		c.Effect = &Effect{Creations: m.GetCreations(), Sum: m.GetEffect()}
	}
	return c, nil
}

// checkEncoded returns an error for a command that no member could decode. Such an entry would stop
// them all.
func checkEncoded(m *metav1.Command) error {
	if paired := m.GetWhilePaired(); paired != nil {
		m = paired.GetCommand()
	}
	if m.GetTransaction() == nil {
		return nil
	}
	n, err := snappy.DecodedLen(m.GetTransaction().GetCommands())
	if err != nil {
		return fmt.Errorf("%w: a command of the transaction cannot be encoded", ErrInvalidArgument)
	}
	if n > maxTransactionBytes {
		return fmt.Errorf("%w: %d bytes", ErrTooLarge, n)
	}
	return nil
}

// OfTopology reports whether c only makes or deletes queues, exchanges and bindings.
func OfTopology(c Command) bool {
	switch c := c.(type) {
	case DeclareQueue, DeleteQueue, DeclareExchange, RenewExchange, DeleteExchange, Bind, Unbind, EndOwner:
		return true
	case Transaction:
		return !slices.ContainsFunc(c.Commands, func(part Command) bool { return !OfTopology(part) })
	}
	return false
}
