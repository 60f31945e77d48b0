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
