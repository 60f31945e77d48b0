//go:build page

package page

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// TestStandby lets a browser watch a cluster follow, fall behind and take over.
func TestStandby(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	listen := func(c *config.Config) { c.Admin.Listen = testnet.FreeAddress(t) }
	east, west := testcluster.Start(t, 3, listen).Nodes, testcluster.Start(t, 1, listen).Nodes[0]
	(&broker{t, "http://" + east[2].HTTP()}).put("queues/%2F/orders", map[string]any{"durable": true, "node": east[2].Name})
	(&broker{t, "http://" + east[0].HTTP()}).put("users/clerk", map[string]any{"password": "clerk", "tags": "management"})
	conn, err := (&client.Target{DataDir: west.Config.DataDir}).Dial()
	must(t, err)
	defer conn.Close()
	pair := adminv1.NewStandbyServiceClient(conn)
	operator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch r.URL.Path {
		case "/follow":
			_, err = pair.FollowPrimary(ctx, &adminv1.FollowPrimaryRequest{Url: "grpc://guest:guest@" + east[0].Config.Admin.Listen})
		case "/stop":
			err = east[2].Stop()
		case "/promote":
			_, err = pair.PromoteStandby(ctx, &adminv1.PromoteStandbyRequest{Force: true})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	defer operator.Close()

	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "standby.test.js")
	c.Env = append(os.Environ(), "EAST=http://"+east[0].HTTP(), "WEST=http://"+west.HTTP(), "OPERATOR="+operator.URL)
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
