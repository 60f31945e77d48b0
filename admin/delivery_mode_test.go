package admin

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

// TestAnyDeliveryMode shows that what an AMQP client has published can be published again.
func TestAnyDeliveryMode(t *testing.T) {
	t.Parallel()
	for _, mode := range []uint8{0, 2, 255} {
		want := (&wire.Properties{Flags: wire.FlagDeliveryMode, DeliveryMode: mode}).Append(nil)
		p := propertiesOf(want)
		if got, err := readProperties(p); err != nil || !bytes.Equal(got.Append(nil), want) {
			t.Errorf("mode %d: got %+v, error %v", mode, got, err)
		}
		*p.DeliveryMode += 256
		if _, err := readProperties(p); err == nil {
			t.Errorf("mode %d was accepted", *p.DeliveryMode)
		}
	}
}
