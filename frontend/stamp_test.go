package frontend

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestStampReplacesRepeatedHeaders(t *testing.T) {
	own := wire.Field{Name: "x-routed-by", Value: wire.String("me")}
	sent, s := wire.Properties{Headers: wire.Table{own, own}}, stamper{Stamps: Stamps{Node: StampAlways, NodeName: "n1"}}
	stamped, _ := s.stamp(sent.Append(nil), nil)
	if got, err := wire.ParseProperties(stamped); !got.Headers.Equal(wire.Table{{Name: own.Name, Value: wire.String("n1")}}) {
		t.Errorf("got %v, %v", got.Headers, err)
	}
}
