package deadletter

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

// A header whose value begins with an octet of the specification that RabbitMQ does not write
// itself stays as the client sent it, and what stands behind it is found.
func TestKindsOfTheSpecification(t *testing.T) {
	theirs := []byte("\x01nL\xff\xff\xff\xfe\xd5\xfa\x0e\x00\x01uU\xff\xfe")
	headers := append(bytes.Clone(theirs), table(header("CC", list("copy"))).Encode()...)
	p := wire.Properties{Headers: wire.Table{}}
	raw := append(p.Append(nil)[:2], 0, 0, 0, byte(len(headers)))
	out, keys, err := Letter(append(raw, headers...), []byte("x"), []byte("k"), Options{Queue: "q", Reason: Expired, Now: now})
	if err != nil || len(keys) != 2 || string(keys[1]) != "copy" {
		t.Fatalf("keys %q, error %v", keys, err)
	}
	if !bytes.Contains(out, theirs) {
		t.Errorf("%q is not in %q", theirs, out)
	}
}
