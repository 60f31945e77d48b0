package meta

import "strings"

// Path is a way on which objects can outlast the process or the cluster that has them. Each is one
// bit. A Delta carries its number to other releases.
type Path uint8

const (
	// ThroughRestart leads to the next run of the node that has the object.
	ThroughRestart Path = 1 << iota
	// ThroughExport leads to another broker by a declaration, without messages. Definitions files and
	// the migration from RabbitMQ take it.
	ThroughExport
	// ThroughBackup leads into a backup, and from there into a new cluster.
	ThroughBackup
	// ThroughRejoin leads from a node's side of a fork into its cluster.
	ThroughRejoin
	// ThroughStandby leads to the other cluster of a pair.
	ThroughStandby
	// ThroughOldStandby is ThroughStandby while one of the clusters lacks FeatureLasting.
	ThroughOldStandby
)

// Class groups the objects that last through the same paths.
type Class uint8

// The classes.
const (
	ClassTopology          Class = iota // vhosts, durable exchanges and queues
	ClassRule                           // users, permissions, policies and parameters
	ClassTransientExchange              // only their stores are transient
	ClassTransientQueue                 // they end with a run of their node
	ClassServerNamed                    // durable queues with a name that nobody may declare
	ClassStore                          // of a durable exchange, and the MQTTStore
	ClassTransientStore                 // of a transient exchange, which brings an empty one wherever it goes
	ClassUndoGuard                      // see UndoGuard
	ClassMark                           // Ran05 and LoadedDefinitions: what the definitions have been through
	ClassLocal                          // what describes one cluster: its nodes, records, shelves and running work
	ClassFleeting                       // exclusive queues, and transient ones that nobody may declare

	NumClasses
)

const throughPair = ThroughStandby | ThroughOldStandby

// lasting is the one answer to what lasts. A standby has all that a restart keeps, but for ClassLocal.
// TestWhatLasts takes each class through each path, and has the reasons for the gaps.
var lasting = [NumClasses]Path{
	ClassTopology:          ThroughRestart | ThroughExport | ThroughBackup | ThroughRejoin | throughPair,
	ClassRule:              ThroughRestart | ThroughExport | ThroughBackup | throughPair,
	ClassTransientExchange: ThroughRestart | ThroughExport | ThroughBackup | ThroughRejoin | ThroughStandby,
	ClassTransientQueue:    ThroughExport | ThroughBackup,
	ClassServerNamed:       ThroughRestart | throughPair,
	ClassStore:             ThroughRestart | ThroughBackup | ThroughRejoin | throughPair,
	ClassTransientStore:    ThroughBackup,
	ClassUndoGuard:         ThroughRestart | ThroughBackup | ThroughRejoin | throughPair,
	ClassMark:              ThroughRestart | ThroughBackup | ThroughStandby,
	ClassLocal:             ThroughRestart,
	ClassFleeting:          0,
}

// Lasts reports whether an entity of s lasts through a path. A binding does if both its ends do.
func (s *State) Lasts(entity Entity, p Path) bool {
	b, ok := entity.(*Binding)
	if !ok {
		return lasting[ClassOf(entity)]&p != 0
	}
	exchangeLasts := func(name string) bool {
		x := s.Exchange(b.VHost, name)
		return x != nil && s.Lasts(x, p)
	}
	if b.DestinationKind == ToExchange {
		return exchangeLasts(b.Source) && exchangeLasts(b.Destination)
	}
	q := s.Queue(b.VHost, b.Destination)
	return exchangeLasts(b.Source) && q != nil && q.Lasts(p)
}

// Lasts is State.Lasts for a queue and its messages. The queue need not be in a state.
func (q *Queue) Lasts(p Path) bool { return lasting[q.class()]&p != 0 }

// ClassOf returns the class of an entity.
func ClassOf(entity Entity) Class {
	switch e := entity.(type) {
	case *VHost, *Binding:
		return ClassTopology
	case *User, *Permission, *TopicPermission, *Policy:
		return ClassRule
	case *Parameter:
		return e.class()
	case *Queue:
		return e.class()
	case *Exchange:
		if e.Durable {
			return ClassTopology
		}
		return ClassTransientExchange
	}
	return ClassLocal
}

// reservedPrefix begins the names that only the broker gives.
const reservedPrefix = "amq."

// BuiltIn reports whether nodes declare x by themselves. It lasts without a declaration.
func (x *Exchange) BuiltIn() bool { return strings.HasPrefix(x.Name, reservedPrefix) }

func (q *Queue) class() Class {
	durable, transient := ClassTopology, ClassTransientQueue
	switch {
	case q.Exclusive:
		return ClassFleeting
	case q.Hidden():
		durable, transient = ClassLocal, ClassFleeting
	case q.Type == TypeStore:
		durable, transient = ClassStore, ClassTransientStore
	case strings.HasPrefix(q.Name, reservedPrefix):
		durable, transient = ClassServerNamed, ClassFleeting
	}
	if q.Durable {
		return durable
	}
	return transient
}

// InternalPrefix begins the names of the global parameters in which a broker keeps its own notes.
const InternalPrefix = "internal"

// LoadedDefinitions names the global parameter with the digest of the definitions file that was
// imported last. It must go wherever the definitions go, or a start would import that file again.
const LoadedDefinitions = InternalPrefix + "_definitions_load"

func (p *Parameter) class() Class {
	switch {
	case p.VHost != "":
		return ClassRule
	case p.isPairNote(), p.isPruneNote():
		return ClassLocal
	case p.Component == undoGuardComponent:
		return ClassUndoGuard
	case p.Component == upgradeComponent && p.Name == ran05Name, p.Component == "" && p.Name == LoadedDefinitions:
		return ClassMark
	case p.Component == upgradeComponent, p.Component == "" && strings.HasPrefix(p.Name, InternalPrefix):
		return ClassLocal
	}
	return ClassRule
}
