package link

import (
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
)

// leaseArgument is set to 0 to consume without the queue's lease. A link holds messages while its
// destination is slow, and would forward each expired one twice.
const leaseArgument = "x-ack-lease"

// hasLeases reports whether a server that announces this platform is brokerd. Its product does not
// tell, because operators can change that.
func hasLeases(platform string) bool { return strings.HasPrefix(platform, "brokerd") }

func withoutLease(args wire.Table) wire.Table {
	return slices.Clone(args).Set(leaseArgument, wire.Int32(0))
}
