package management

import (
	"net/url"
	"strings"
	"testing"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestStreamProtocolClients(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.Stream.Listen = []string{"127.0.0.1:0"} })
	confirmed := make(chan struct{})
	c, err := client.Dial(t.Context(), r.node.ProtocolAddrs("stream", false)[0],
		client.Options{Name: "shop", Confirmed: func(uint8, []uint64) { close(confirmed) }})
	testmust.Succeed(t, err)
	defer c.Abort()
	testmust.Succeed(t, c.Create("s", nil))
	testmust.Succeed(t, c.DeclarePublisher(7, "ref", "s"))
	testmust.Succeed(t, c.Subscribe(1, "s", ws.Start{Kind: ws.FromFirst}, 0, map[string]string{"name": "billing"}))
	testmust.Succeed(t, c.Publish(7, 1, nil, nil, nil))
	testwait.Closed(t, "confirmed", confirmed)

	one := "/api/stream/connections/%2F/" + url.PathEscape(r.get("/api/stream/connections").([]any)[0].(map[string]any)["name"].(string))
	r.user("other", "management", "%2F")
	for _, path := range []string{"/api/stream/connections", "/api/stream/publishers/%2F", "/api/stream/consumers"} {
		if a := r.ask("other", "GET", path, ""); strings.TrimSpace(a.body) != "[]" {
			t.Errorf("%s shows another user %s", path, a.body)
		}
	}
	r.shows(one+"/publishers", `"publisher_id":7,"reference":"ref","published":3,"confirmed":3,"errored":0`)
	r.shows("/api/stream/consumers/%2F", `"offset_lag":3,"properties":{"name":"billing"}`) // an answer leaves out a lag that comes late
	r.expect(
		step{"GET", "/api/connections", "", 200, `"protocol":"stream"`},
		step{"GET", "/api/health/checks/protocol-listener/stream", "", 200, "ok"},
		step{"GET", one, "", 200, `"connection_name":"shop"`},
		step{"GET", one + "0/publishers", "", 404, ""},
		step{"GET", "/api/stream/publishers/%2F/t", "", 200, "[]"},
		step{"DELETE", one, "", 204, ""},
	)
	testwait.Closed(t, "the connection", c.Done())
}
