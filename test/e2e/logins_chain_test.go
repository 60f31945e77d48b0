//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testtoken"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// prepared unwraps the result of a step that only prepares a check.
func prepared[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// loginBroker is a broker with external backends. Its log must contain no token, and no password,
// which all end in "-secret".
type loginBroker struct {
	*broker
	http string
}

func newLoginBroker(t *testing.T, settings ...string) loginBroker {
	b := loginBroker{newBroker(t), testnet.FreeAddress(t)}
	for _, s := range append(settings, "http.listen="+b.http) {
		key, value, _ := strings.Cut(s, "=")
		b.set(key, value)
	}
	t.Cleanup(func() {
		if log := strings.ReplaceAll(b.log(0), "update-secret", ""); strings.Contains(log, "-secret") || strings.Contains(log, ".eyJ") {
			t.Error("the log has a secret")
		}
	})
	return b
}

func (b loginBroker) login(name, password string) (*amqp.Connection, error) {
	conn, err := amqp.DialConfig(b.url(), amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: name, Password: password}}})
	if err == nil {
		b.t.Cleanup(func() { closeQuietly(conn) })
	}
	return conn, err
}

// refuses expects a failed login with its cause in the log, and only there.
func (b loginBroker) refuses(name, password, cause string) {
	b.t.Helper()
	offset := b.logSize()
	if status, body := b.api(name, password, "GET", "api/whoami", ""); status == http.StatusOK || strings.Contains(body, cause) {
		b.t.Errorf("login of %.20q: got %d %s", name, status, body)
	}
	if _, err := b.proc.Line(offset, cause); err != nil {
		b.t.Error(err)
	}
}

func (b loginBroker) api(name, password, method, path, body string) (int, string) {
	r := prepared(http.NewRequestWithContext(b.t.Context(), method, "http://"+b.http+"/"+path, strings.NewReader(body)))
	r.SetBasicAuth(name, password)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	answer := prepared(http.DefaultClient.Do(r))
	defer answer.Body.Close()
	return answer.StatusCode, string(prepared(io.ReadAll(answer.Body)))
}

// start also waits for the admin APIs.
func (b loginBroker) start() {
	b.broker.start()
	testwait.Until(b.t, "the API answers", func() bool {
		status, _ := b.api("guest", "guest", "GET", "api/whoami", "")
		return status == http.StatusOK
	})
}

// prints runs a script in which brokerctl reaches the broker, and looks for texts in its output.
func (b loginBroker) prints(script string, texts ...string) {
	b.t.Helper()
	env := []string{"PATH=" + filepath.Dir(prepared(brokerctl())) + ":" + os.Getenv("PATH")}
	out, err := run(b.t, 2*patience, env, "sh", "-ec", `brokerctl() { command brokerctl --data-dir '`+b.dir+`' "$@"; }`+"\n"+script)
	for _, text := range append(texts, "") {
		if err != nil || !strings.Contains(out, text) {
			b.t.Errorf("%s\nprints\n%s%v, want\n%s", script, out, err, text)
			return
		}
	}
}

// mayPublish reports whether a message for each key is confirmed.
func mayPublish(conn *amqp.Connection, exchange string, keys ...string) bool {
	ch := prepared(conn.Channel())
	defer ch.Close()
	prepared(0, ch.Confirm(false))
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, len(keys)))
	for _, key := range keys {
		_ = ch.Publish(exchange, key, false, false, amqp.Publishing{}) // a failure closes confirms
	}
	for range keys {
		if !(<-confirms).Ack {
			return false
		}
	}
	return true
}

// loginService takes the password "service-secret", and allows all but what is named "private".
type loginService struct {
	mu   sync.Mutex
	seen string
}

func (s *loginService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen += r.URL.Path + " " + r.Form.Encode() + "\n"
	if r.Form.Has("password") && r.Form.Get("password") != "service-secret" || strings.Contains(r.Form.Encode(), "private") {
		fmt.Fprint(w, "deny")
	} else {
		fmt.Fprint(w, "allow policymaker")
	}
}

func (s *loginService) saw(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.seen, text)
}

func startWithProviders(t *testing.T, settings ...string) (loginBroker, *loginService, *testtoken.Provider) {
	s, p := new(loginService), testtoken.Start(t)
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	all := []string{"auth.backends=http,oauth2,internal", "auth.cache.ttl=1h", "auth.oauth2.issuer=" + p.URL, "auth.oauth2.audience=rabbitmq"}
	for _, kind := range []string{"user", "vhost", "resource", "topic"} {
		all = append(all, "auth.http."+kind+"_url="+server.URL+"/"+kind)
	}
	b := newLoginBroker(t, append(all, settings...)...)
	b.start()
	return b, s, p
}

func TestLoginSecretsStayWithTheirBackend(t *testing.T) {
	t.Parallel()
	b, s, p := startWithProviders(t, "auth.http.users=^[^@]*$", "auth.throttle.free_failures=1")
	token := p.Token(testtoken.Claims{"sub": "ann", "aud": "other"})
	b.refuses("ann", token, "audience")
	b.refuses(token, "x", "longer than")
	b.refuses("guest", "mistyped-secret", "wrong password")
	b.refuses("ann@elsewhere", "other-secret", "unknown user")
	if n := s.saw("/user"); n > 0 {
		t.Errorf("the service got %d logins", n)
	}
	if _, err := b.login("ann", "wrong-secret"); err == nil {
		t.Error("a wrong password is accepted")
	}
	b.logged(0, "answers deny; internal: unknown user")
	b.prints("brokerctl doctor || true", "127.0.0.1/32")
	if _, text := b.api("", "", "GET", "metrics", ""); !strings.Contains(text, `brokerd_auth_refused_total{backend="http"} 1`) ||
		strings.Contains(text, "brokerd_logins_throttled_total 0") {
		t.Error("the metrics lack the refusal or the delays")
	}
}

func TestLoginByService(t *testing.T) {
	t.Parallel()
	b, s, p := startWithProviders(t, "auth.shared_names=true", "auth.limits.max_connections=2")
	conn, ch := prepared(b.login("ann", "service-secret")), b.channel()
	declare(t, ch, "q")
	prepared(0, ch.QueueBind("q", "#", "amq.topic", false, nil))
	var keys []string
	for i := range 1000 {
		keys = append(keys, fmt.Sprint(i%(1+i/100))) // new keys arrive in the middle of batches
	}
	if !mayPublish(conn, "amq.topic", keys...) || !mayPublish(conn, "amq.direct", "private") || mayPublish(conn, "amq.topic", "private") {
		t.Error("only the private topic should be refused")
	}
	if got := fmt.Sprint(depth(t, ch, "q"), s.saw("/topic"), s.saw("/resource")); got != "1000 11 2" {
		t.Errorf("messages, and requests about topics and exchanges: %s", got)
	}
	b.prints("brokerctl auth clear-cache")
	prepared(b.login("ann", "service-secret"))
	if _, err := b.login("ann", "service-secret"); err == nil || s.saw("/user") != 2 {
		t.Errorf("beyond the limit: %v, after %d requests", err, s.saw("/user"))
	}

	// Namesakes of the administrator guest set shovels with their own rights.
	token := p.Token(testtoken.Claims{"sub": "guest", "scope": "rabbitmq.tag:policymaker rabbitmq.read:*/q"})
	declare(t, ch, "out")
	for _, c := range []struct{ password, uri, queue, want string }{
		{token, "amqp://", "private", "only during a login"},
		{"service-secret", "amqp://", "private", "no read access"},
		{"service-secret", "amqp://guest@/%2F", "private", "refused"},
		{"service-secret", "amqp://", "q", "201"},
	} {
		body := fmt.Sprintf(`{"value":{"src-uri":%q,"src-queue":%q,"dest-uri":"amqp://","dest-queue":"out"}}`, c.uri, c.queue)
		if got := fmt.Sprint(b.api("guest", c.password, "PUT", "api/parameters/shovel/%2F/s", body)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", body, got, c.want)
		}
	}
	testwait.Until(t, "the shovel moves the messages", func() bool { return depth(t, ch, "out") == len(keys) })
	prepared(b.proc.Line(0, "admin change", "guest (http)"))
	file := filepath.Join(t.TempDir(), "definitions.json")
	b.prints("brokerctl export_definitions '"+file+"'; brokerctl clear_parameter shovel s; brokerctl import_definitions '"+file+"'; brokerctl export_definitions -", `http\u0000guest`)
}

func TestLoginByPairs(t *testing.T) {
	t.Parallel()
	b, s, p := startWithProviders(t, "auth.backends=http+internal,oauth2+http,internal")
	b.refuses("ann", "service-secret", "http+internal: unknown user")
	b.prints("brokerctl add_user ann own-secret; brokerctl set_permissions ann '' direct ''")
	conn := prepared(b.login("ann", "service-secret"))
	if !mayPublish(conn, "amq.direct", "") || mayPublish(conn, "amq.fanout", "") {
		t.Error("http+internal does not give the stored permissions")
	}
	other := prepared(b.login("", p.Token(testtoken.Claims{"sub": "ann"})))
	b.prints("brokerctl delete_user ann")
	testwait.Until(t, "the deleted user's connection is closed", conn.IsClosed)
	if !mayPublish(other, "amq.fanout", "") || s.saw("eyJ") > 0 {
		t.Error("oauth2+http does not give the service's rights, or passes the token on")
	}
}
