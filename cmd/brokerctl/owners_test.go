package main

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestOwnersAreTheLastColumn(t *testing.T) {
	t.Parallel()
	n := newNode(t, "owners")
	for _, c := range []struct {
		object           meta.Entity
		make, list, show string
	}{
		{&meta.VHost{Name: "/"}, "", "vhosts list", "vhosts show /"},
		{&meta.User{Name: "guest"}, "", "users list", "users show guest"},
		{&meta.Permission{VHost: "/", User: "guest"}, "", "permissions list", ""},
		{&meta.TopicPermission{VHost: "/", User: "guest", Exchange: "x"}, "permissions topic set guest --exchange x", "permissions topic list", ""},
		{&meta.Policy{VHost: "/", Name: "p"}, "policies set p ^none$ --set max-length=1", "policies list", "policies show p"},
		{&meta.Parameter{Name: "g"}, "parameters set --global g 1", "parameters list --global", "parameters show --global g"},
		{&meta.Exchange{VHost: "/", Name: "x"}, "exchanges declare x", "exchanges list", "exchanges show x"},
		{&meta.Queue{VHost: "/", Name: "q"}, "queues declare q", "queues list", "queues show q"},
		{&meta.Queue{VHost: "/", Name: "s"}, "streams declare s", "streams list", "streams status s"},
		{&meta.Binding{VHost: "/", Source: "x", Destination: "q"}, "bindings declare --source x --destination q", "bindings list", ""},
	} {
		if c.make != "" {
			n.csv(t, c.make)
			n.awaitLeaders(t)
		}
		_, err := n.node.Broker().Cluster().Propose(t.Context(), meta.SetManagedBy{Object: c.object, Name: "team"})
		testmust.Succeed(t, err)
		if got := n.csv(t, c.list+" --columns owner"); !strings.Contains(got, "team") {
			t.Errorf("%s: got %s", c.list, got)
		}
		if c.show != "" && !strings.HasSuffix(n.csv(t, c.show), ",team") {
			t.Errorf("%s: got %s", c.show, n.csv(t, c.show))
		}
	}
}
