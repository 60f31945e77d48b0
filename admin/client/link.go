package client

import (
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RabbitLinkState returns the state of a link in RabbitMQ's words, which differ by its kind.
func RabbitLinkState(l *adminv1.Link) string {
	switch {
	case l.GetState() != adminv1.LinkState_LINK_STATE_FAILED:
		return strings.ToLower(strings.TrimPrefix(l.GetState().String(), "LINK_STATE_"))
	case l.GetKind() == adminv1.LinkKind_LINK_KIND_SHOVEL:
		return "terminated"
	}
	return "error"
}

// RabbitRemaining returns RabbitMQ's field remaining of a shovel: a number, or "unlimited".
func RabbitRemaining(l *adminv1.Link) any { return remainingBesides(l, 0) }

// RabbitRemainingUnacked is RabbitRemaining without the messages in flight.
func RabbitRemainingUnacked(l *adminv1.Link) any { return remainingBesides(l, l.GetPending()) }

func remainingBesides(l *adminv1.Link, n uint64) any {
	if l == nil || l.Remaining == nil {
		return "unlimited"
	}
	return l.GetRemaining() - min(l.GetRemaining(), n)
}
