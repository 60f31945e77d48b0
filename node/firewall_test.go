package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// TestDoctorNamesABlockedPort also checks that a node which is really gone is not taken for that.
func TestDoctorNamesABlockedPort(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*testcluster.Cluster, *testcluster.Node){
		"firewall": (*testcluster.Cluster).Firewall,
		"cut":      (*testcluster.Cluster).Isolate,
		"kill":     func(_ *testcluster.Cluster, n *testcluster.Node) { n.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3)
				victim := c.Nodes[2]
				fault(c, victim)
				tasks.Sleep(t.Context(), 25*time.Second)
				for _, n := range []*testcluster.Node{c.Nodes[0], victim} {
					if !n.Running() {
						continue
					}
					r, err := n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{})
					testmust.Succeed(t, err)
					var remedies string
					for _, f := range r.GetFindings() {
						if f.GetCheck() == "nodes" {
							remedies += f.GetRemedy() + "\n"
						}
					}
					named := strings.Contains(remedies, "connections to "+victim.Config.Cluster.Listen)
					if named != (name == "firewall") || remedies == "" || (named && strings.Contains(remedies, "remove")) {
						t.Errorf("%s advises:\n%s", n.Name, remedies)
					}
				}
			})
		})
	}
}
