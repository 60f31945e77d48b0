package rabbit

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/internal/folder"
)

// inUse has the lines that put a section to use, by the beginning of its keys.
var inUse = map[string]string{
	"ssl_":           withTLS + "ssl_cert_login_from = subject_alternative_name",
	"management.ssl": withHTTPS, "prometheus.ssl": withMetricsTLS,
	"management.listener.ssl_opts": "management.listener.ssl = true;management.listener.ssl_opts.certfile = c",
	"web_mqtt.ssl":                 "web_mqtt.ssl.certfile = c", "web_stomp.ssl": "web_stomp.ssl.certfile = c",
	"mqtt.ssl":  "mqtt.ssl_cert_client_id_from = subject_alternative_name",
	"auth_ldap": "auth_backends.1 = ldap", "auth_http": "auth_backends.1 = http", "auth_cache": "auth_backends.1 = cache",
	"management.oauth_disable": "management.oauth_enabled = true",
	"auth_oauth2":              "auth_backends.1 = oauth2;auth_oauth2.resource_server_id = r",
	"definitions.":             "definitions.import_backend = https;definitions.https.url = u",
	"log.":                     "log.file = f;log.syslog = true;log.exchange = true",
	"default_limits":           "default_limits.vhosts.1.max_queues = 1", "default_policies": "default_policies.operator.1.max_length = 1",
	"distribution.": "distribution.listener.port_range.min = 1;distribution.listener.port_range.max = 30000",
}

// outcome returns all that comes of some lines, with every plugin enabled.
func outcome(root, lines string) string {
	t := newTranslator(Host{Name: "b", Root: root, Environ: []string{cookieVariable + "=c"}})
	t.enabled = BuiltIn
	t.parseConfig("f", strings.ReplaceAll(lines, ";", "\n"))
	t.translate()
	t.node()
	t.leftEntries()
	values := map[string]any{}
	for key, p := range t.Presets {
		values[key] = p.Value
	}
	return fmt.Sprint(values, t.Notes, t.problems)
}

// checkVerdicts requires that no key is unknown, whether its section is in use or not, and that each
// changes a setting, or causes a note or an error.
func checkVerdicts(t *testing.T, keys []string) {
	root, variable := t.TempDir(), regexp.MustCompile(`\$\w+`)
	for _, key := range keys {
		key = variable.ReplaceAllString(key, "1")
		contexts, silent := []string{""}, true
		for prefix, lines := range inUse {
			if strings.HasPrefix(key, prefix) {
				contexts = append(contexts, lines)
			}
		}
		for _, lines := range contexts {
			for _, value := range []string{"7", "tlsv1.3"} {
				got := outcome(root, lines+";"+key+" = "+value)
				if strings.Contains(got, unknownKey) {
					t.Errorf("%s has no verdict after %q", key, lines)
				}
				if silent = silent && got == outcome(root, lines); !silent {
					break
				}
			}
		}
		if silent {
			t.Errorf("%s is silently ignored", key)
		}
	}
}

func TestEveryKeyHasAVerdict(t *testing.T) {
	t.Parallel()
	home := os.Getenv("E2E_RABBITMQ_4")
	if home == "" {
		t.Skip("E2E_RABBITMQ_4 does not name an installation of RabbitMQ")
	}
	plugins, err := folder.Match(filepath.Join(home, "lib/rabbitmq/plugins"), "*")
	must(t, err)
	var keys []string
	mapping := regexp.MustCompile(`(?m)^\s*\{\s*mapping\s*,\s*"([^"]+)"`)
	for _, plugin := range plugins {
		schemas, _ := folder.Match(filepath.Join(plugin, "priv/schema"), "*.schema") // most have none
		for _, path := range schemas {
			text, err := os.ReadFile(path)
			must(t, err)
			for _, m := range mapping.FindAllStringSubmatch(string(text), -1) {
				keys = append(keys, m[1])
			}
		}
	}
	if t.Log(len(keys), "keys"); len(keys) < 900 {
		t.Fatal("some schemas were not found")
	}
	checkVerdicts(t, keys)
}

func TestKeysOf43HaveVerdicts(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/new-in-4.3.txt")
	must(t, err)
	checkVerdicts(t, strings.Fields(string(text)))
}
