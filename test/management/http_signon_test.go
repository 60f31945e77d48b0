package management

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	nethttp "net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/cluster/auth/oauth"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

func trusting(p *testtoken.Provider) func(*config.Config) {
	return func(c *config.Config) {
		c.Auth.Backends, c.OAuth2.Issuer, c.OAuth2.Audience = []string{"internal", "oauth2"}, p.URL, "rabbitmq"
	}
}

// browser returns a function that sends a step as the page does, with cookies of its own.
func (r *httpRig) browser() func(step) answer {
	client := *r.http
	client.Jar, _ = cookiejar.New(nil)
	own := &httpRig{t: r.t, node: r.node, http: &client}
	return func(s step) answer {
		r.t.Helper()
		a := own.ask("-", s.method, "/api/"+s.path, s.body, fromPage...)
		if a.status != s.status || !strings.Contains(a.body, s.want) {
			r.t.Fatalf("%s %s: %d %s, want %d %s", s.method, s.path, a.status, a.body, s.status, s.want)
		}
		var login struct{ Cookies []json.RawMessage }
		_ = json.Unmarshal([]byte(a.body), &login) // most answers are no login
		answers := []answer{a}
		for _, k := range login.Cookies {
			answers = append(answers, own.ask("-", "PUT", "/api/brokerd/session/cookie", string(k), fromPage...))
		}
		for _, one := range answers {
			var head strings.Builder
			_ = one.header.Write(&head) // a Builder cannot fail
			if head.Len() > 4000 {
				r.t.Errorf("%s %s: a head of %d bytes does not pass nginx", s.method, s.path, head.Len())
			}
		}
		return a
	}
}

func TestBearer(t *testing.T) {
	t.Parallel()
	p := testtoken.Start(t)
	r := startHTTP(t, trusting(p), func(c *config.Config) { c.OAuth2.HTTPPasswords = "refuse" })
	with := func(token string, s step) {
		t.Helper()
		if a := r.ask("-", s.method, s.path, s.body, "Authorization", "Bearer "+token); a.status != s.status || !strings.Contains(a.body, s.want) {
			t.Errorf("%s %s: %d %s, want %d %s", s.method, s.path, a.status, a.body, s.status, s.want)
		}
	}
	token := p.Token(testtoken.Claims{"sub": "guest", "scope": "rabbitmq.tag:management rabbitmq.configure:%2F/mine"})
	with(token, step{"GET", "/api/whoami", "", 200, `{"name":"guest","tags":["management"],"is_internal_user":false}`})
	p.Fail()
	with(token, step{"PUT", "/api/queues/%2F/mine", "{}", 201, ""})
	with(token, step{"PUT", "/api/queues/%2F/other", "{}", 401, "refused"})
	with(token, step{"GET", "/api/users", "", 401, "Not administrator"})
	with(p.Token(nil), step{"GET", "/api/whoami", "", 401, "Not management"})
	with("guest", step{"GET", "/api/whoami", "", 401, `"Login failed"`})
	with(testtoken.Second.Token(nil), step{"GET", "/api/whoami", "", 503, `"the login cannot be checked now"`})
	r.expect(step{"GET", "/api/whoami", "", 401, "Login failed"})
}

// TestSignOn plays the browser with a client that is registered for RabbitMQ's page, and tokens
// that need several cookies. test/page has the ordinary case with a real provider.
func TestSignOn(t *testing.T) {
	t.Parallel()
	const page = "http://127.0.0.1/mq/" // never dialled
	p := testtoken.Start(t)
	var renewals atomic.Int32
	p.Mux.HandleFunc("POST /token", func(w nethttp.ResponseWriter, q *nethttp.Request) {
		proof := sha256.Sum256([]byte(q.FormValue("code_verifier"))) // the code is the challenge
		claims := testtoken.Claims{"scope": "rabbitmq.tag:monitoring"}
		switch {
		case q.FormValue("refresh_token") == "again" && renewals.Add(1) == 1:
		case q.FormValue("code") == base64.RawURLEncoding.EncodeToString(proof[:]) && q.FormValue("client_secret") == "hush":
			claims["groups"] = strings.Repeat(string(testtoken.First.PEM()), 15)
		default:
			w.WriteHeader(nethttp.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(oauth.Tokens{Access: p.Token(claims), Refresh: "again"})
	})
	r := startHTTP(t, trusting(p), func(c *config.Config) {
		c.OAuth2.Page, c.OAuth2.HTTPPasswords = oauth.Page{ClientID: "page", ClientSecret: "hush", RabbitMQClient: true, LogoutURL: p.URL + "/bye"}, "hide"
	})
	do := r.browser()
	var got struct {
		Providers []struct{ ID string }
		URL       string
	}
	read := func(a answer) { testmust.Succeed(t, json.Unmarshal([]byte(a.body), &got)) }
	read(do(step{"GET", "brokerd/sign-on", "", 200, `"label":"rabbitmq"}],"passwords":false`}))
	begin := func(override string) (finish string) {
		read(do(step{"POST", "brokerd/sign-on", fmt.Sprintf(`{"provider": %q, "page": %q}`, got.Providers[0].ID, page), 200,
			url.QueryEscape(page + oauth.RabbitMQCallback)}))
		to, err := url.Parse(got.URL)
		testmust.Succeed(t, err)
		return fmt.Sprintf(`{"query": "%s&state=%s&code=%s"}`, override, to.Query().Get("state"), to.Query().Get("code_challenge"))
	}
	if to := r.ask("-", "GET", "/"+oauth.RabbitMQCallback+"?code=c", "").header.Get("Location"); to != "../../?code=c" {
		t.Errorf("the callback leads to %q", to)
	}
	for _, wrong := range []string{"state=other", "code=other", "iss=other", "error=access_denied"} {
		do(step{"PUT", "brokerd/sign-on", begin(wrong), 401, "Login failed"})
	}
	finish := begin("")
	r.browser()(step{"PUT", "brokerd/sign-on", finish, 401, "another browser"})
	do(step{"PUT", "brokerd/sign-on", finish, 200, `"cookies":[{`})
	do(step{"PUT", "brokerd/session/cookie", `{"name": "other", "value": "x"}`, 400, "name and value"})
	do(step{"PUT", "brokerd/sign-on", finish, 401, "Try again"})
	do(step{"GET", "nodes", "", 200, "one"})
	do(step{"PUT", "brokerd/session", "", 204, ""}) // the token is still good

	p.Rotate()
	r.ask("-", "GET", "/api/whoami", "", "Authorization", "Bearer "+p.Token(nil))
	do(step{"PUT", "brokerd/session", "", 200, `"name":"ann"`})
	do(step{"GET", "nodes", "", 200, "one"})
	do(step{"DELETE", "brokerd/session", "", 200, "/bye?client_id=page"})
	do(step{"GET", "nodes", "", 401, ""})
	do(step{"PUT", "brokerd/session", "", 401, ""})
}

// TestExternalSession has an internal and an external user of one name, with a session each.
func TestExternalSession(t *testing.T) {
	t.Parallel()
	var verdict atomic.Value
	verdict.Store("allow management")
	service := httptest.NewServer(nethttp.HandlerFunc(func(w nethttp.ResponseWriter, q *nethttp.Request) {
		switch {
		case verdict.Load() == "":
			w.WriteHeader(nethttp.StatusServiceUnavailable)
		case q.URL.Path != "/user" || q.FormValue("password") == "guest":
			fmt.Fprint(w, "deny")
		default:
			fmt.Fprint(w, verdict.Load())
		}
	}))
	t.Cleanup(service.Close)
	r := startHTTP(t, func(c *config.Config) {
		c.Auth.Backends, c.Auth.SharedNames, c.Auth.Cache.TTL, c.Auth.Cache.RefusalTTL = []string{"http", "internal"}, true, 0, 0
		c.Auth.HTTP.UserURL, c.Auth.HTTP.VHostURL, c.Auth.HTTP.ResourceURL = service.URL+"/user", service.URL, service.URL
	})
	inside, outside := r.browser(), r.browser()
	inside(step{"POST", "brokerd/session", `{"user": "guest", "password": "guest"}`, 200, "administrator"})
	a := outside(step{"POST", "brokerd/session", `{"user": "guest", "password": "other"}`, 200, `"tags":["management"],"vhosts":[]`})
	inside(step{"GET", "users", "", 200, "guest"})
	outside(step{"GET", "users", "", 401, "Not administrator"})
	cookie, _, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
	for name, headers := range map[string][]string{
		"a changed cookie": {"Cookie", cookie + "AAAA"}, "another origin": {"Cookie", cookie, "Sec-Fetch-Site", "same-site"},
	} {
		if a := r.ask("-", "GET", "/api/whoami", "", append(headers, fromPage...)...); a.status != 401 {
			t.Errorf("%s: %d", name, a.status)
		}
	}
	verdict.Store("")
	inside(step{"GET", "users", "", 200, "guest"})
	outside(step{"GET", "whoami", "", 503, ""})
	verdict.Store("allow monitoring")
	outside(step{"GET", "whoami", "", 200, "monitoring"})
	verdict.Store("deny")
	outside(step{"GET", "whoami", "", 401, ""})
	verdict.Store("allow management")
	outside(step{"GET", "whoami", "", 401, ""}) // the refusal has ended the session
}
