package link

import (
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// IsBrokerd reports whether the other end is brokerd. Its product does not tell, because operators
// can change that.
func IsBrokerd(c Conn) bool {
	platform, _ := c.ServerProperties().Get("platform")
	return c.URI().Local() || strings.HasPrefix(platform.Str, "brokerd")
}

// asRelay returns the arguments of a link's consumer at another brokerd. What it gives back is no
// failed delivery. It has no lease either: a link holds messages while its destination is slow, and
// would forward each expired one twice.
func asRelay(args wire.Table) wire.Table {
	return slices.Clone(args).Set("x-ack-lease", wire.Int32(0)).Set(frontend.RelayArgument, wire.Bool(true))
}
