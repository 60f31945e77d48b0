package rabbit

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestClosedListeners(t *testing.T) {
	t.Parallel()
	host := func(lines string) Host {
		g := conf(lines)
		g["enabled_plugins"] = "[rabbitmq_management,rabbitmq_web_stomp,rabbitmq_web_mqtt]."
		return g.host(t)
	}
	const all, wss = "mqtt stomp web_mqtt web_stomp", "web_stomp.ssl.certfile = c;web_stomp.ssl.keyfile = k;"
	for _, test := range []struct{ lines, open, closed, cause string }{
		{"", all, "", ""},
		{wss + "web_stomp.ssl.ciphers.1 = x", all, "web_stomp.tls.listen", "web_stomp.ssl.ciphers"},
		{wss, all, "web_stomp.tls.listen", "cannot use the certificate"},
		{"mqtt.listeners.ssl.1 = 8883;ssl_options.crl_check = true", all, "mqtt.tls.listen", "crl_check"},
		{"stomp.listeners.ssl.1 = 61614", all, "stomp.tls.listen", "amqp.tls.cert"},
		{"mqtt.allow_anonymous = never", "stomp web_stomp", "mqtt.listen", "allow_anonymous"},
		{"management.tcp.port = 15674", "mqtt stomp web_mqtt", "web_stomp.listen", "has this port"},
	} {
		cfg, notes, err := Load(host(test.lines), nil)
		must(t, err)
		var closed, cause string
		for _, n := range notes {
			if n.Severe {
				closed, cause = closed+n.Name, n.Text
			}
		}
		open := strings.ReplaceAll(strings.Join(cfg.Dispensable, " "), ".listen", "")
		if open != test.open || closed != test.closed || !strings.Contains(cause, test.cause) {
			t.Errorf("%q: open %q, closed %q, because %q", test, open, closed, cause)
		}
	}
	if _, _, err := Load(host(withTLS+"ssl_options.crl_check = true"), nil); err == nil {
		t.Error("AMQP starts without a protection")
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String("web-mqtt-listen", "", "")
	must(t, flags.Set("web-mqtt-listen", ":1"))
	if _, _, err := Load(host("mqtt.allow_anonymous = never"), flags); err == nil || !strings.Contains(err.Error(), "allow_anonymous") {
		t.Errorf("a flag opens a listener without the settings of its plugin: %v", err)
	}
}
