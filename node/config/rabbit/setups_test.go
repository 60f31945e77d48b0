package rabbit

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEncryptedValues(t *testing.T) {
	// RabbitMQ 4.2.5 has made these of "hush", with the passphrase "open sesame".
	const (
		ofString = "dc0vISm4FllHMiq2pK03/u1m2xk5IcMe2yvcoCisQsEVsQ9Tn1oGONeFGyvRHO7h"
		ofBinary = "wc//Un08lU1RVVr2KDf2ua1iqlEzX5Nf0NEChDyuSR1GgEizEuIBLpDKQ04YtpYC"
		stronger = "+Dng2Cad4AsurCo2lEnewvdXjgw+tNfCzz1j5LUASMs6g/J8+q49LoWBoDxZyKB2"
		right    = `{passphrase, <<"open sesame">>}`
	)
	file := filepath.Join(t.TempDir(), "passphrase")
	must(t, os.WriteFile(file, []byte("open sesame\r\n"), 0o600))
	for _, c := range []struct{ value, decoder, want string }{
		{ofString, right, "hush hush"},
		{ofBinary, fmt.Sprintf("{passphrase, {file, %q}}", file), "hush hush"},
		{stronger, right + ", {cipher, aes_256_cbc}, {hash, sha512}, {iterations, 1000}", "hush hush"},
		{stronger, right, "cannot be decrypted"},
		{"AAAA", right, "cannot be decrypted"},
		{ofBinary, "{passphrase, prompt}", "needs {passphrase"},
		{ofBinary, right + ", {cipher, rc4}", "needs AES"},
	} {
		g := conf(withTLS + "ssl_options.password = encrypted:" + c.value)
		g["advanced.config"] = fmt.Sprintf(`[{rabbit, [{default_pass, {encrypted, <<%q>>}}, {config_entry_decoder, [%s]}]}].`, c.value, c.decoder)
		tr, err := Read(g.host(t))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintln(tr.Presets["amqp.tls.key_password"].Value, tr.Presets["default_pass"].Value, tr.Notes)
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "sesame") {
			t.Errorf("%s: got %q, want %q", c.decoder, got, c.want)
		}
	}
}

func TestRetiredVariablesNameTheirLines(t *testing.T) {
	for name, want := range map[string]string{"SSL_CERTFILE": "ssl_options.certfile = /f", "MANAGEMENT_SSL_KEYFILE": "management.ssl.keyfile = /f",
		"DEFAULT_PASS_FILE": "default_pass = "} {
		if _, err := Read(given{prefix + name: "/f"}.host(t)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestStartupLines(t *testing.T) {
	open := map[string][]string{"amqpfalse": {"[::]:5672"}, "amqptrue": {"[::]:5671"}, "mqttfalse": {"[::]:1883"}}
	h := given{"enabled_plugins": "[rabbitmq_management,rabbitmq_web_mqtt]."}.host(t)
	got := StartupLines(h, func(section string, secure bool) []string { return open[fmt.Sprint(section, secure)] })
	want := []string{"started MQTT TCP listener on [::]:1883", "started TCP listener on [::]:5672", "started TLS (SSL) listener on [::]:5671",
		"Starting broker... completed with 5 plugins.", "Server startup complete; 5 plugins started."}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnusedSettingsDoNotStopTheStart(t *testing.T) {
	for _, g := range []given{
		advanced(`[{rabbit, [{config_entry_decoder, [{passphrase, prompt}]}]}].`),
		conf("password_hashing_module.auth = x"),
		conf("cluster_tags.tls = " + strings.Repeat("x", 300)),
	} {
		if _, err := g.settings(t); err != nil {
			t.Errorf("%v: %v", g, err)
		}
	}
}
