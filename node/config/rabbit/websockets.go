package rabbit

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node/config"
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
	t.allowedOrigins(s + ".allow_origins")
	t.connectionLimit(s)
	cert := t.take(s + ".ssl.certfile")
	if t.take(s+".ssl.listener") != nil || cert == nil {
		t.withoutListener(s + ".ssl.")
		return
	}
	t.listener(s+".tls.listen", strconv.Itoa(k.TLSPort), s+".ssl")
	former, protection, trust := t.Presets["websocket.tls.cert"].Value, t.webProtection(), t.optionalWebTrust()
	maps.DeleteFunc(t.Presets, func(key string, _ config.Preset) bool { return strings.HasPrefix(key, "websocket.tls.") })
	switch t.serverTLS("websocket.tls", s+".ssl"); {
	case former == nil:
	case protection != t.webProtection():
		t.fail(cert, "all WebSocket listeners share their TLS options here: give them the same")
	case trust != t.optionalWebTrust(): // one listener's authority must not name the users of another
		t.set("websocket.tls.client_certs", "none", cert)
		t.refuse(cert.with(s+".ssl.verify", ""), "WebSocket listeners ask for no certificate until all have the same verify, cacertfile and depth")
	case former != t.Presets["websocket.tls.cert"].Value:
		t.note(cert, "serves all WebSocket listeners, which share one certificate here")
	}
}

// noOrigin is the origin of no page (RFC 6761). An empty list would allow all.
const noOrigin = "https://none.invalid"

// allowedOrigins translates a list that keeps all other pages out, so a mistake must not void it.
func (t *translator) allowedOrigins(key string) {
	entries := t.takeBelow(key)
	if e := t.take(key); e.or("none") != "none" {
		entries = append(entries, e)
	}
	var origins []string
	for _, e := range entries {
		origin := strings.Trim(e.value, `/"`)
		if !config.IsOrigin(origin) {
			origin = noOrigin
			t.Notes = append(t.Notes, Note{Name: e.key, Text: "allows no page: write an origin, such as https://shop.example.com", Source: e.source, Severe: true})
		}
		origins = append(origins, origin)
		t.set(key, origins, e)
	}
}

// webProtection sums up the settings by which websocket.tls keeps clients out.
func (t *translator) webProtection() string {
	get := func(key string) any { return t.Presets["websocket.tls."+key].Value }
	s := fmt.Sprintln(get("min_version") == "1.3", get("ciphers"), get("crl"), get("crl_check"))
	if get("client_certs") == "require" {
		s += fmt.Sprintln(get("ca"), get("max_intermediates"))
	}
	return s
}

// optionalWebTrust sums up which certificates websocket.tls accepts from clients that need none.
func (t *translator) optionalWebTrust() string {
	if t.Presets["websocket.tls.client_certs"].Value != "request" {
		return ""
	}
	return fmt.Sprintln(t.Presets["websocket.tls.ca"].Value, t.Presets["websocket.tls.max_intermediates"].Value)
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
