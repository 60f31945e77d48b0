//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestKeycloak runs a node with the settings of docs/oauth.md against Keycloak.
func TestKeycloak(t *testing.T) {
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+appFile(t, "no-bus")) // Keycloak and Chromium would use the machine's
	k, mqtt, streams := startKeycloak(t), testnet.FreeAddress(t), testnet.FreeAddress(t)
	b := newLoginBroker(t, "auth.oauth2.key_refresh=10s", "auth.timeout=30s", "mqtt.listen="+mqtt, "stream.listen="+streams)
	local := strings.NewReplacer("https://id.example.com", k.url, "https://mq.example.com", "http://"+b.http)
	read := func(file string) string { return local.Replace(string(prepared(os.ReadFile(file)))) }
	k.admin("POST", "", read(client(t, "apps/realm.json")))
	file := filepath.Join(t.TempDir(), "brokerd.yaml")
	settings := regexp.MustCompile("```yaml\n([^`]*)").FindStringSubmatch(read("../../docs/oauth.md"))[1]
	testmust.Succeed(t, os.WriteFile(file, []byte(settings), 0o600))
	b.proc.Args = append(b.proc.Args, "--config", file)
	b.start()

	token := k.token("shop", "billing")
	conn := prepared(b.login("", token))
	declare(t, openChannel(t, conn), "billing.invoices")
	if !mayPublish(conn, "amq.topic", "invoice.paid") || mayPublish(conn, "amq.topic", "salary.paid") {
		t.Error("the role billing should allow invoices, and nothing else")
	}
	if _, who := b.api("", token, "GET", "api/whoami", ""); !strings.Contains(who, `"name":"service-account-billing","tags":["management"]`) {
		t.Errorf("whoami: %s", who)
	}
	defer prepared(amqp10.Dial(t.Context(), "amqp://"+b.addr, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("any", token)})).Close()
	defer prepared(testmqtt.Dial(mqtt, wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, User: []byte("any"), Password: []byte(token)})).Close()
	defer prepared(streamclient.Dial(t.Context(), streams, streamclient.Options{Password: token})).Abort()
	b.refuses("", k.token("shop", "other"), "audience")

	k.checkRenewal(b)
	k.checkRotation(b)
	if out, err := run(t, 10*time.Minute, nil, "node", appFile(t, "signon.js"), "http://"+b.http+"/"); err != nil {
		t.Errorf("the page's sign-on: %v\n%s", err, out)
	}
}

// checkRenewal logs in twice with a short-lived token. Only the renewed connection outlives it.
func (k keycloak) checkRenewal(b loginBroker) {
	lasting := k.token("shop", "billing")
	k.setBilling("access.token.lifespan", "15")
	short := k.token("shop", "billing")
	renewed, expiring := prepared(b.login("", short)), prepared(b.login("", short))
	testmust.Succeed(k.t, renewed.UpdateSecret(lasting, "renewal"))
	k.setBilling("access.token.lifespan", "300")
	testwait.Within(k.t, 2*patience, "the connection ends with its token", expiring.IsClosed)
	b.refuses("", short, "expired at")
	if !mayPublish(renewed, "amq.topic", "invoice.paid") {
		k.t.Error("the renewed connection has lost its rights")
	}
}

// checkRotation has Keycloak sign with a new key of each kind, and then withdraws that key.
func (k keycloak) checkRotation(b loginBroker) {
	old := k.token("shop", "billing")
	conn := prepared(b.login("", old))
	for _, key := range [][2]string{{"RS256", "rsa"}, {"PS512", "rsa"}, {"ES256", "ecdsa"}, {"EdDSA", "eddsa"}} {
		algorithm := key[0]
		k.admin("POST", "/shop/components", fmt.Sprintf(`{"id": %[1]q, "name": %[1]q, "providerId": "%[2]s-generated",
			"providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["200"], "algorithm": [%[1]q]}}`, algorithm, key[1]))
		k.setBilling("access.token.signed.response.alg", algorithm)
		token := k.token("shop", "billing")
		testmust.Succeed(k.t, conn.UpdateSecret(token, algorithm))
		prepared(b.login("", old))
		k.admin("DELETE", "/shop/components/"+algorithm, "")
		testwait.Within(k.t, 2*patience, "the withdrawn key is refused: "+algorithm, func() bool {
			pauseFor(k.t.Context(), 200*time.Millisecond)
			status, _ := b.api("", token, "GET", "api/whoami", "")
			return status == http.StatusUnauthorized
		})
		if !mayPublish(conn, "amq.topic", "invoice.paid") {
			k.t.Errorf("%s: the open connection has lost its rights", algorithm)
		}
	}
}

// keycloak is a server whose data is in memory. All its clients have the secret "change-me".
type keycloak struct {
	t   *testing.T
	url string
}

func startKeycloak(t *testing.T) keycloak {
	address := testnet.FreeAddress(t)
	host, port, _ := net.SplitHostPort(address)
	server := startProgram(t, "Keycloak", []string{"JAVA_OPTS=-Xmx1g"}, appFile(t, "keycloak/bin/kc.sh"), "start", "--optimized",
		"--cache=local", "--http-enabled=true", "--hostname-strict=false", "--http-host="+host, "--http-port="+port,
		"--bootstrap-admin-client-id=admin", "--bootstrap-admin-client-secret=change-me")
	k := keycloak{t, "http://" + address}
	testwait.Within(t, 15*time.Minute, "Keycloak has started", func() bool {
		if _, err := server.Wait(time.Second); err == nil {
			t.Fatal("Keycloak has exited")
		}
		return strings.Contains(fetch(k.url+"/realms/master"), "public_key")
	})
	return k
}

// token returns an access token of a client's service account.
func (k keycloak) token(realm, client string) string {
	var answer struct {
		Token string `json:"access_token"`
	}
	testmust.Succeed(k.t, json.Unmarshal(k.call("POST", "/realms/"+realm+"/protocol/openid-connect/token",
		"grant_type=client_credentials&client_secret=change-me&client_id="+client,
		http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}), &answer))
	return answer.Token
}

func (k keycloak) setBilling(attribute, value string) {
	k.admin("PUT", "/shop/clients/billing", fmt.Sprintf(`{"serviceAccountsEnabled": true, "attributes": {%q: %q}}`, attribute, value))
}

func (k keycloak) admin(method, path, body string) {
	k.call(method, "/admin/realms"+path, body,
		http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + k.token("master", "admin")}})
}

func (k keycloak) call(method, path, body string, header http.Header) []byte {
	request := prepared(http.NewRequest(method, k.url+path, strings.NewReader(body)))
	request.Header, request.Close = header, true
	response := prepared((&http.Client{Timeout: 10 * patience}).Do(request))
	defer response.Body.Close()
	answer := prepared(io.ReadAll(response.Body))
	if response.StatusCode >= http.StatusMultipleChoices {
		k.t.Fatalf("%s %s: %s %s", method, path, response.Status, answer)
	}
	return answer
}
