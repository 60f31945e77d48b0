package config

import (
	"fmt"
	"strings"
	"testing"
)

// Without a certificate of their own, WebSockets follow amqp.tls.
func TestWebProtectionsAreNotIgnored(t *testing.T) {
	for _, setting := range []string{"crl: lists", "ca: authority", `min_version: "1.3"`, "ciphers: [TLS_AES_128_GCM_SHA256]"} {
		if _, err := load(t, "websocket: {tls: {"+setting+"}}", nil); !strings.Contains(fmt.Sprint(err), "websocket.tls.cert") {
			t.Errorf("%s: got %v", setting, err)
		}
	}
}
