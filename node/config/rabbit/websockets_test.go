package rabbit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/certs"
)

func TestWebListenersDoNotLendTheirAuthorities(t *testing.T) {
	t.Parallel()
	var authorities [2]string
	for i := range authorities {
		made, err := certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"n"}, Valid: time.Hour})
		must(t, err)
		authorities[i] = made.CA
	}
	const listener = "%[1]s.certfile = c;%[1]s.verify = verify_peer;%[1]s.fail_if_no_peer_cert = false;%[1]s.cacertfile = %s;"
	for i, want := range []string{"request", "none"} {
		g := conf(fmt.Sprintf(listener, "web_mqtt.ssl", authorities[0]) + fmt.Sprintf(listener, "web_stomp.ssl", authorities[i]))
		g["RABBITMQ_ENABLED_PLUGINS"] = "ALL"
		all, err := g.settings(t)
		if got := all["websocket.tls.client_certs"]; got != want {
			t.Errorf("got %q, %v, want %s", got, err, want)
		}
	}
}

func TestMalformedOriginOpensNothing(t *testing.T) {
	t.Parallel()
	const key = "web_mqtt.allow_origins"
	for text, want := range map[string]string{
		".1 = shop.example": noOrigin, " = https://a": "https://a", ".1 = https://a;" + key + ".2 = https://b/app": "https://a",
	} {
		g := conf(key + text)
		g["RABBITMQ_ENABLED_PLUGINS"] = "ALL"
		if all, err := g.settings(t); !strings.Contains(all[key], want) || strings.Contains(all[key], "//b") {
			t.Errorf("%s: got %q, %v, want %s", text, all[key], err, want)
		}
	}
}
