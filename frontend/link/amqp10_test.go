package link

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// TestSourceTakesAnyMessage feeds what other brokers store and this one refuses from a client.
func TestSourceTakesAnyMessage(t *testing.T) {
	t.Parallel()
	const properties = "\x00\x53\x73\xc0\x04\x01\xa1\x01i"
	const manyNulls = "\x00\x53\x77\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40"
	for in, want := range map[string]string{
		properties + manyNulls: properties + manyNulls,
		properties:             properties + "\x00\x53\x77\x40",
		"no sections":          string(wire10.AppendData(nil, []byte("no sections"))),
	} {
		m := message10([]byte(in), true, false)
		got := convert.AppendAMQP10(nil, &block.Record{Properties: m.Properties, Envelope: m.Envelope, Body: m.Body})
		if !bytes.HasSuffix(got, []byte(want)) {
			t.Errorf("%x: got %x, want it to end with %x", in, got, want)
		}
	}
}
