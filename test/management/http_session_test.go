package management

import (
	nethttp "net/http"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/node/config"
)

// fromPage is the header that the page sends.
var fromPage = []string{"X-Brokerd-Page", "1"}

// logIn gets a session and returns the headers that use it.
func (r *httpRig) logIn(user string) []string {
	r.t.Helper()
	a := r.ask("-", "POST", "/api/brokerd/session", `{"user": "`+user+`", "password": "`+user+`"}`, fromPage...)
	cookie, _, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
	if a.status != 200 || cookie == "" {
		r.t.Fatalf("login of %s: %d %s", user, a.status, a.body)
	}
	return append([]string{"Cookie", cookie}, fromPage...)
}

func TestSession(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.user("some", "monitoring", "%2F")
	r.user("none", "", "%2F")
	a := r.ask("-", "POST", "/api/brokerd/session", `{"user": "some", "password": "some"}`, fromPage...)
	cookie := a.header.Get("Set-Cookie")
	for _, want := range []string{"HttpOnly", "SameSite=Strict", "Path=/api/", "Max-Age=43200"} {
		if !strings.Contains(cookie, want) {
			t.Errorf("the cookie %q lacks %s", cookie, want)
		}
	}
	if a.status != 200 || strings.Contains(cookie, "Secure") || !strings.Contains(a.body, `"name":"some","tags":["monitoring"],"vhosts":[{"name":"/","configure":true,"write":true,"read":true}]`) {
		t.Errorf("login: %d %s %s", a.status, cookie, a.body)
	}
	session := r.logIn("some")
	foreign := append([]string{"Origin", "http://other.example"}, session...)
	forged := []string{"Cookie", strings.Replace(session[1], ".", "0.", 1), "X-Brokerd-Page", "1"}
	for name, c := range map[string]struct {
		method, path, body string
		headers            []string
		status             int
	}{
		"reading":                {"GET", "/api/queues", "", session, 200},
		"changing":               {"PUT", "/api/queues/%2F/q", "{}", session, 201},
		"no header":              {"GET", "/api/queues", "", session[:2], 401},
		"no cookie":              {"GET", "/api/queues", "", fromPage, 401},
		"another origin":         {"GET", "/api/queues", "", foreign, 401},
		"change of another":      {"PUT", "/api/queues/%2F/q", "{}", foreign, 403},
		"another page's login":   {"POST", "/api/brokerd/session", `{"user": "some", "password": "some"}`, append([]string{"Sec-Fetch-Site", "same-site"}, fromPage...), 403},
		"a longer life":          {"GET", "/api/queues", "", forged, 401},
		"nothing in it":          {"GET", "/api/queues", "", []string{"Cookie", strings.SplitAfter(session[1], "=")[0], "X-Brokerd-Page", "1"}, 401},
		"above one's station":    {"GET", "/api/users", "", session, 401},
		"login without a header": {"POST", "/api/brokerd/session", `{"user": "some", "password": "some"}`, nil, 403},
		"wrong password":         {"POST", "/api/brokerd/session", `{"user": "some", "password": "x"}`, fromPage, 401},
		"no tag":                 {"POST", "/api/brokerd/session", `{"user": "none", "password": "none"}`, fromPage, 401},
		"no object":              {"POST", "/api/brokerd/session", `{"user": 1, "password": "none"}`, fromPage, 400},
	} {
		a := r.ask("-", c.method, c.path, c.body, c.headers...)
		if a.status != c.status {
			t.Errorf("%s: %d %s, want %d", name, a.status, a.body, c.status)
		}
		if a.status == 401 && len(c.headers) > 0 && c.headers[len(c.headers)-1] == "1" && a.header.Get("WWW-Authenticate") != "" {
			t.Errorf("%s: the browser is told to ask for a password", name)
		}
	}
	// Basic authentication needs no header.
	r.expect(step{"GET", "/api/whoami", "", 200, `"name":"guest"`})
	if a := r.ask("-", "DELETE", "/api/brokerd/session", "", session...); a.status != 204 || !strings.Contains(a.header.Get("Set-Cookie"), "Max-Age=0") {
		t.Errorf("logout: %d %v", a.status, a.header)
	}
	r.expect(step{"PUT", "/api/users/some", `{"password": "new", "tags": "monitoring"}`, 204, ""})
	if a := r.ask("-", "GET", "/api/queues", "", session...); a.status != 401 {
		t.Errorf("after a new password: %d", a.status)
	}
}

// TestAllowedOrigin lets a page of another origin in that http.origins names, but not with the
// session of the page.
func TestAllowedOrigin(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.HTTP.Origins = []string{"http://other.example"} })
	session := r.logIn("guest")
	if a := r.ask("-", "GET", "/api/queues", "", append([]string{"Origin", "http://other.example"}, session...)...); a.status != nethttp.StatusUnauthorized {
		t.Errorf("with a session: %d", a.status)
	}
	if a := r.ask("guest", "GET", "/api/queues", "", "Origin", "http://other.example"); a.status != nethttp.StatusOK {
		t.Errorf("with a password: %d", a.status)
	}
}
