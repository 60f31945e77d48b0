package rabbit

import (
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
)

func (t *translator) webSockets() {
	for _, k := range ports.All {
		if k.Web() && t.hasPlugin(k.Section) {
			t.webListeners(k)
		}
	}
	if t.Presets["web_stomp.listen"].Value != nil {
		t.copy("web_stomp.frames", same, "web_stomp.ws_frame")
		t.copy("web_stomp.http_login", same, "web_stomp.use_http_auth")
	}
}

func (t *translator) webListeners(k ports.Kind) {
	s := k.Section
	t.listener(s+".listen", strconv.Itoa(k.Port), s+".tcp", s)
	if off := t.take(s + ".tcp.listener"); off != nil {
		t.set(s+".listen", "", off)
	}
	t.copy(s+".path", urlPath, s+".ws_path")
	cert := t.take(s + ".ssl.certfile")
	if t.take(s+".ssl.listener") != nil || cert == nil {
		t.withoutListener(s + ".ssl.")
		return
	}
	t.listener(s+".tls.listen", strconv.Itoa(k.TLSPort), s+".ssl")
	former := t.Presets["websocket.tls.cert"].Value
	if t.serverTLS("websocket.tls", s+".ssl"); former != nil && former != t.Presets["websocket.tls.cert"].Value {
		t.note(cert, "serves all WebSocket listeners, which share one certificate here")
	}
}

// respellWebTLS accepts web_amqp.tls, which RabbitMQ's operator writes, for web_amqp.ssl.
func (t *translator) respellWebTLS() {
	for _, e := range t.takeBelow("web_amqp.tls") {
		if key := strings.Replace(e.key, ".tls.", ".ssl.", 1); t.entries[key] == nil {
			t.add(e.with(key, e.value))
		}
		delete(t.entries, e.key)
	}
}
