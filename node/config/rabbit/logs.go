package rabbit

import (
	"cmp"
	"maps"
	"net"
	"path/filepath"
	"strings"
)

var formatter = oneOf(map[string]string{"json": "json", "plaintext": "text"})

func (t *translator) logs() {
	if t.logFile() && t.take("log.console.level", "log.default.level") != nil {
		t.copy("log.level", oneOf(Levels), "log.console.level", "log.default.level")
		if e := t.take("log.file.level", "log.default.level"); Levels[e.or("")] != "" {
			t.set("log.file.level", Levels[e.value], e)
		}
	} else {
		t.copy("log.level", oneOf(Levels), "log.console.level", "log.default.level", "log.file.level")
	}
	t.copy("log.format", formatter, "log.console.formatter")
	t.copy("log.console", same, "log.console")
	t.logExchange()
	t.syslog()
}

// logFile reports whether the log goes to a file. As in the official image, that must be asked for.
func (t *translator) logFile() bool {
	var base, named *entry
	if !t.filesOnly {
		base, named = t.variable("RABBITMQ_LOG_BASE"), t.variable("RABBITMQ_LOGS")
	}
	named = cmp.Or(named, t.take("log.file"))
	asked := cmp.Or(named, t.entries["log.dir"], t.entries["log.file.rotation.date"], t.entries["log.file.rotation.size"])
	if t.take("log.console").or("") != "true" {
		asked = cmp.Or(asked, base)
	}
	node, _ := t.nodeName()
	path, _ := file(named.or(node + ".log"))
	if t.before || asked == nil || path == "" || path == "false" || strings.HasPrefix(path, "-") || strings.HasSuffix(path, ":") {
		return false
	}
	if dir, _ := file(base.or(t.take("log.dir").or(filepath.Join(t.host.Root, "/var/log/rabbitmq")))); !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	t.set("log.file.path", path, asked)
	t.copy("log.file.format", formatter, "log.file.formatter")
	t.copy("log.file.rotate_at", file, "log.file.rotation.date")
	t.copy("log.file.rotate_size", size(1), "log.file.rotation.size")
	t.copy("log.file.keep", same, "log.file.rotation.count")
	t.copy("log.file.compress", same, "log.file.rotation.compress")
	return true
}

func (t *translator) syslog() {
	on := t.take("log.syslog")
	if !t.is(on, "true", "false") {
		return
	}
	if e := t.take("log.syslog.transport"); e.or("") == "tls" || e.or("") == "ssl" {
		t.refuse(e, "let a local syslog daemon forward the log with TLS")
		return
	}
	t.set("log.syslog.address", net.JoinHostPort(t.take("log.syslog.host", "log.syslog.ip").or("127.0.0.1"), t.take("log.syslog.port").or("514")), on)
	t.set("log.syslog.identity", "rabbitmq", nil)
	for _, key := range []string{"transport", "protocol", "facility", "identity"} {
		t.copy("log.syslog."+key, same, "log.syslog."+key)
	}
	t.copy("log.syslog.level", oneOf(Levels), "log.syslog.level")
	t.copy("log.syslog.format", formatter, "log.syslog.formatter")
}

// logExchange maps RabbitMQ's switch and its level to one setting.
func (t *translator) logExchange() {
	enabled := t.take("log.exchange")
	if !t.is(enabled, "true", "false") {
		return
	}
	t.set("log.exchange", "info", enabled)
	withNone := maps.Clone(Levels)
	withNone["none"] = "none"
	t.copy("log.exchange", oneOf(withNone), "log.default.level")
	t.copy("log.exchange", oneOf(withNone), "log.exchange.level")
}
