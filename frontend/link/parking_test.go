package link

import (
	"strings"
	"testing"
)

func TestParkingBelongsToALoginAtItsHosts(t *testing.T) {
	t.Parallel()
	name := func(list string) string { // the first URI is the one that was reached
		var uris []URI
		for text := range strings.FieldsSeq(list) {
			u, err := ParseURI(text)
			if err != nil {
				t.Fatal(err)
			}
			uris = append(uris, u)
		}
		return new(Supervisor).Parking(Key{Kind: "shovel", VHost: "/", Name: "s"}, uris, uris[0], "q").queue
	}
	const external = "amqps://a?auth_mechanism=external&certfile="
	for _, c := range []struct {
		before, after string
		inherits      bool
	}{
		{"amqp://ann:old@a", "amqp://ann:new@a:5672?heartbeat=5", true},
		{"amqp://ann:x@a amqp://ann:x@b", "amqp://ann:x@b amqp://ann:x@a", true},
		{"amqp://ann:x@a", "amqp://ann:x@b", false},
		{"amqp://ann:x@a", "amqp://ann:x@b amqp://ann:x@a", false},
		{"amqp://ann:x@a", "amqp://pat:x@a", false},
		{"amqp://ann:x@a", "amqp://ann:x@a/other", false},
		{"amqp://ann:x@a", "amqp://ann:x@a?hostname=vhost:other", false},
		{"amqp://ann:x@a", "amqp://ann:x@a?sasl=anon", false},
		{"amqp://a amqp://", "amqp:// amqp://a", false},
		{external + "ann.pem", external + "pat.pem", false},
	} {
		if got := name(c.before) == name(c.after); got != c.inherits {
			t.Errorf("%s after %s: inherits is %t", c.after, c.before, got)
		}
	}
}
