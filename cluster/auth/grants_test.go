package auth

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

func TestTopicCacheIsBounded(t *testing.T) {
	var c storedGrants
	for i := range 10 * maxTopicGrants {
		p := &meta.TopicPermission{Exchange: fmt.Sprint(i), Write: ".*"}
		if g := c.compileTopic(p); c.compileTopic(p) != g {
			t.Fatal("compiled twice")
		}
		if n := len(*c.topics.Load()); n > maxTopicGrants {
			t.Fatalf("%d entries", n)
		}
	}
}

// A client chooses its ID freely. As a pattern, it could reach the topics of all others.
func TestVariablesMatchOnlyTheirValue(t *testing.T) {
	const value = ".*"
	p := meta.TopicPermission{User: value, VHost: value}
	for _, variable := range []string{"{client_id}", "{username}", "{vhost}"} {
		p.Read = `^devices\.` + variable + "$"
		keys := (&storedGrants{clientID: value}).compileTopic(&p).patterns[Read]
		if own, other := keys.match("devices."+value), keys.match("devices.lamp"); !own || other {
			t.Errorf("%s as %s: may read its own key: %v, another: %v", value, variable, own, other)
		}
	}
}
