package shovel

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// announcing is a connection of which only the other end is known.
type announcing struct {
	link.Conn
	address, platform string
}

func (a announcing) URI() link.URI { return link.URI{Address: a.address} }
func (a announcing) ServerProperties() wire.Table {
	return wire.Table{}.Set("platform", wire.String(a.platform))
}

func TestBacklogExpiresOnlyWhereADeclareRenewsIt(t *testing.T) {
	t.Parallel()
	for c, want := range map[announcing]bool{
		{}: true,
		{address: "far:5672", platform: "brokerd 1.0"}:   true,
		{address: "far:5672", platform: "Erlang/OTP 27"}: false,
	} {
		if _, got := new(definition).backlogArguments(c).Get("x-expires"); got != want {
			t.Errorf("%+v: expires is %v, want %v", c, got, want)
		}
	}
}
