package cluster

import (
	"context"

	"github.com/brokerd/brokerd/cluster/membership"
)

// Host is the process around a Broker, with its client connections. Calls begin during Open.
type Host interface {
	// CloseConnections closes this node's matching client connections with 320 and the given
	// reason, for example because their vhost or user was deleted. id is the one passed to
	// Broker.Open. It is called while a change is applied, so it must not block or call the Broker.
	// Access.Revoked covers connections that are still opening.
	CloseConnections(match func(id uint64, vhost, user string) bool, reason error)
	// Refuse tells the server to refuse new connections while the node is drained, or to accept
	// them again. It must not block.
	Refuse(refuse bool)
	// Draining is called when a drain begins, before connections are closed. It may block.
	Draining(context.Context)
	// Removed is called when this node is no longer a member: with nil if it was asked to leave,
	// and with an error if it was removed while unreachable. The caller must then close the Broker.
	// Removed may be called more than once and must not block.
	Removed(error)
	// PoliciesChanged is called after a change of policies or arguments has taken effect. It must not
	// block.
	PoliciesChanged()
	// Needed returns the reason why a node that is down cannot be removed now, or "".
	Needed(ctx context.Context, node string) string
	// Withdrawn is as in membership.Options.
	Withdrawn(*membership.Unfitness)
	// Alarmed receives the sorted names of the cluster's resource alarms whenever they may have
	// changed. It must not block.
	Alarmed(names []string)
	// DeliverReply passes a message from another node to the named direct reply-to consumer on this
	// node. record and tail are in the format of block.Parse. It must not block.
	DeliverReply(vhost string, name, record, tail []byte)
	// HasReply reports whether the named direct reply-to consumer is on this node. It must not
	// block.
	HasReply(vhost string, name []byte) bool
}

// NoHost is a Host without clients.
type NoHost struct{}

func (NoHost) CloseConnections(func(uint64, string, string) bool, error) {}
func (NoHost) Refuse(bool)                                               {}
func (NoHost) Draining(context.Context)                                  {}
func (NoHost) Removed(error)                                             {}
func (NoHost) PoliciesChanged()                                          {}
func (NoHost) Needed(context.Context, string) string                     { return "" }
func (NoHost) Withdrawn(*membership.Unfitness)                           {}
func (NoHost) Alarmed([]string)                                          {}
func (NoHost) DeliverReply(string, []byte, []byte, []byte)               {}
func (NoHost) HasReply(string, []byte) bool                              { return false }
