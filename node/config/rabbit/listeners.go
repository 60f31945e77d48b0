package rabbit

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node/config"
)

// address joins a host and a port. A Go listener for every interface serves both IPv4 and IPv6.
func address(host, port string) string {
	if host = strings.Trim(host, "[]"); host == "0.0.0.0" || host == "::" {
		host = ""
	}
	return net.JoinHostPort(host, port)
}

// listeners translates a list of ports and host:port, and reports whether it has any.
func (t *translator) listeners(to, from string) bool {
	var addresses []string
	entries := t.takeBelow(from)
	if t.none(from) {
		t.set(to, addresses, t.take(from))
		return false
	}
	for _, e := range entries {
		i := strings.LastIndexByte(e.value, ':')
		if a := address(e.value[:max(i, 0)], e.value[i+1:]); !slices.Contains(addresses, a) {
			addresses = append(addresses, a)
			t.set(to, addresses, e)
		}
	}
	return len(addresses) > 0
}

func (t *translator) amqp() {
	t.set("amqp.listen", ":5672", nil)
	t.listeners("amqp.listen", "listeners.tcp")
	if !t.listeners("amqp.tls.listen", "listeners.ssl") && !t.secure {
		t.withoutListener("ssl_options", "ssl_cert_login_")
		return
	}
	t.serverTLS("amqp.tls", "ssl_options")
	t.set("amqp.tls.user_from", "dn", nil)
	san := t.take("ssl_cert_login_san_type").or("dns")
	t.copy("amqp.tls.user_from", oneOf(map[string]string{
		"distinguished_name": "dn", "common_name": "cn", "subject_alternative_name": san, "subject_alt_name": san,
	}), "ssl_cert_login_from")
}

// proxies translates the switches for the PROXY protocol. Each plugin has its own.
func (t *translator) proxies() {
	var on []string
	for _, section := range ports.Sections() {
		key := section + ".proxy_protocol"
		if section == "amqp" || section == "stream" {
			key = "proxy_protocol"
		} else if t.Presets[section+".listen"].Value == nil {
			continue
		}
		if e := t.take(key); t.is(e, "true", "false") {
			on = append(on, section)
			t.set("amqp.proxy_protocol.trusted", "0.0.0.0/0,::/0", e)
			t.set("amqp.proxy_protocol.listeners", on, e)
		}
	}
}

// withoutListener takes the TLS options of a listener that is not there. They guard nothing.
func (t *translator) withoutListener(prefixes ...string) {
	for _, e := range sorted(t.entries) {
		if !e.taken && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(e.key, p) }) {
			t.note(t.take(e.key), "has no meaning without a TLS listener")
		}
	}
}

func (t *translator) management() {
	plain, secure, options := []string{"management.tcp", "management.listener"}, "management.ssl", "management.ssl"
	if t.is(t.take("management.listener.ssl"), "true", "false") {
		plain, secure, options = plain[:1], "management.listener", "management.listener.ssl_opts"
		if t.entries[options+".certfile"] == nil { // the old keys name the port, and others the files
			options = "management.ssl"
		}
		if t.entries[options+".certfile"] == nil && t.entries["ssl_options.certfile"] != nil {
			options = "ssl_options"
		}
		if t.entries["management.ssl.port"] != nil {
			secure = "management.ssl"
			t.needless("management.ssl.port is the TLS port", "management.listener.port", "management.listener.ip")
		}
	} else {
		t.withoutListener("management.listener.ssl_opts")
	}
	t.set("http.insecure", "true", nil)
	named := t.listener("http.listen", "15672", plain...)
	if secure != options || t.take(secure+".port", options+".certfile") != nil {
		if !named { // a TLS listener replaces the default one
			t.set("http.listen", "", nil)
		}
		t.listener("http.tls.listen", "15671", secure)
		t.serverTLS("http.tls", options)
	} else {
		t.withoutListener("management.ssl.")
	}
	t.copy("http.max_connections", limit(65535, "infinity"), "management.ssl.max_connections", "management.tcp.max_connections")
	t.copy("http.session_timeout", withUnit("m"), "management.login_session_timeout")
	t.responseHeaders()
	t.copy("http.path_prefix", urlPath, "management.path_prefix")
	t.copy("http.max_body", size(64<<10), "management.http.max_body_size")
	t.origins("http.origins", "management.cors.allow_origins")
}

func (t *translator) origins(to, from string) {
	if e := t.take(from); e.or("none") != "none" {
		t.refuse(e, "write each origin as "+from+".NAME")
	}
	var origins []string
	for _, e := range t.takeBelow(from) {
		origins = append(origins, strings.Trim(e.value, `/"`))
		t.set(to, origins, e)
	}
}

func (t *translator) responseHeaders() {
	var headers []config.Header
	for _, h := range [][2]string{
		{"csp.policy", "Content-Security-Policy"}, {"hsts.policy", "Strict-Transport-Security"},
		{"headers.content_type_options", "X-Content-Type-Options"}, {"headers.frame_options", "X-Frame-Options"},
		{"headers.referrer_policy", "Referrer-Policy"}, {"headers.xss_protection", "X-XSS-Protection"},
	} {
		if e := t.take("management." + h[0]); e != nil {
			headers = append(headers, config.Header{Name: h[1], Value: strings.Trim(e.value, `"`)})
			t.set("http.headers", generic(headers), e)
		}
	}
}

// listener translates the ip and port of the sections, and reports whether any of them is set.
func (t *translator) listener(to, defaultPort string, sections ...string) bool {
	var ip, port *entry
	for _, s := range sections {
		ip, port = cmp.Or(ip, t.take(s+".ip")), cmp.Or(port, t.take(s+".port"))
	}
	t.set(to, address(ip.or(""), port.or(defaultPort)), cmp.Or(port, ip))
	return ip != nil || port != nil
}

func (t *translator) prometheus() {
	t.listener("metrics.listen", "15692", "prometheus.tcp")
	t.copy("metrics.per_object", same, "prometheus.return_per_object_metrics")
	if t.take("prometheus.ssl.port", "prometheus.ssl.certfile") != nil {
		t.listener("metrics.tls.listen", "15691", "prometheus.ssl")
		t.serverTLS("metrics.tls", "prometheus.ssl")
	} else {
		t.withoutListener("prometheus.ssl.")
	}
	t.copy("metrics.path", urlPath, "prometheus.path")
	t.copy("metrics.max_connections", limit(65535, "infinity"), "prometheus.ssl.max_connections", "prometheus.tcp.max_connections")
	if e := t.take("prometheus.tcp.listener"); e != nil {
		t.confine("metrics.listen", e)
	}
}

// confine moves a listener that RabbitMQ would not open to loopback.
func (t *translator) confine(key string, because *entry) {
	listen, _ := t.Presets[key].Value.(string)
	if _, port, err := net.SplitHostPort(listen); err == nil {
		t.set(key, address("127.0.0.1", port), because)
		t.note(because, "is switched off, so "+key+" is on loopback only")
	}
}
