package rabbit

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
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
	t.copy("amqp.tls.cert", file, "ssl_options.certfile")
	t.copy("amqp.tls.key", file, "ssl_options.keyfile")
	t.copy("amqp.tls.ca", file, "ssl_options.cacertfile")
	if mode, e := t.clientCerts("ssl_options"); e != nil {
		t.set("amqp.tls.client_certs", mode, e)
	}
	t.copy("amqp.tls.max_intermediates", same, "ssl_options.depth")
	if version, e := t.minVersion("ssl_options"); e != nil {
		t.set("amqp.tls.min_version", version, e)
	}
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
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(e.key, p) }) {
			t.note(t.take(e.key), "has no meaning without a TLS listener")
		}
	}
}

// clientCerts returns the value of amqp.tls.client_certs for a section of TLS options.
func (t *translator) clientCerts(section string) (string, *entry) {
	verify, must := t.take(section+".verify"), t.take(section+".fail_if_no_peer_cert")
	optional := t.is(must, "false", "true")
	if t.is(verify, "verify_peer", "verify_none") {
		if optional {
			return "request", verify
		}
		return "require", verify
	}
	if must != nil && !optional {
		t.fail(must, "needs %s.verify = verify_peer", section)
	}
	if e := t.take(section + ".depth"); e != nil {
		t.note(e, "has no meaning without verify_peer")
	}
	return "none", verify
}

// minVersion returns the oldest listed version of TLS that brokerd has. from is nil without a list.
func (t *translator) minVersion(section string) (version string, from *entry) {
	listed := t.takeBelow(section + ".versions")
	for _, e := range listed {
		if v := strings.TrimPrefix(e.value, "tlsv"); v != "1.2" && v != "1.3" {
			t.note(e, "has no meaning here: brokerd has TLS 1.2 and 1.3")
		} else if from == nil || v < version {
			version, from = v, e
		}
	}
	if listed != nil && from == nil {
		t.fail(listed[0], "neither tlsv1.2 nor tlsv1.3 is listed")
	}
	return version, from
}

func (t *translator) management() {
	plain, secure, options := []string{"management.tcp", "management.listener"}, "management.ssl", "management.ssl"
	if t.is(t.take("management.listener.ssl"), "true", "false") {
		plain, secure, options = plain[:1], "management.listener", "management.listener.ssl_opts"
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
	}
	t.copy("http.path_prefix", urlPath, "management.path_prefix")
	t.copy("http.max_body", size(64<<10), "management.http.max_body_size")
	var origins []string
	for _, e := range t.takeBelow("management.cors.allow_origins") {
		origins = append(origins, strings.Trim(e.value, `/"`))
		t.set("http.origins", origins, e)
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

// serverTLS translates the TLS options of a listener that has no client certificates here.
func (t *translator) serverTLS(to, section string) {
	t.copy(to+".cert", file, section+".certfile")
	t.copy(to+".key", file, section+".keyfile")
	const noCerts = "has no meaning here: HTTP clients are not asked for certificates"
	if e := t.take(section + ".cacertfile"); e != nil {
		t.note(e, noCerts)
	}
	switch mode, e := t.clientCerts(section); mode {
	case "require":
		t.fail(e, unguarded)
	case "request":
		t.note(e, noCerts)
		if depth := t.take(section + ".depth"); depth != nil {
			t.note(depth, noCerts)
		}
	}
	if version, e := t.minVersion(section); version == "1.3" {
		t.fail(e, unguarded)
	}
}

func (t *translator) prometheus() {
	t.listener("metrics.listen", "15692", "prometheus.tcp")
	t.copy("metrics.per_object", same, "prometheus.return_per_object_metrics")
	if t.take("prometheus.ssl.port", "prometheus.ssl.certfile") != nil {
		t.listener("metrics.tls.listen", "15691", "prometheus.ssl")
		t.serverTLS("metrics.tls", "prometheus.ssl")
	}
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
