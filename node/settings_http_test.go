package node_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestNodeNamesItsLogFile(t *testing.T) {
	configured(t, func(c *config.Config) { c.Log.File.Path = "/logs/node.log" }, func(c *three, t *testing.T) {
		if _, body := get(t, c.node(0), "/api/nodes", "guest", "guest"); !strings.Contains(body, `"log_files":["/logs/node.log"]`) {
			t.Errorf("got %s", body)
		}
	})
}

func TestPageSessionTimeout(t *testing.T) {
	configured(t, func(c *config.Config) { c.HTTP.SessionTimeout = time.Minute }, func(c *three, t *testing.T) {
		session := func(method, body string, cookies ...*http.Cookie) *http.Response {
			r := orPanic(http.NewRequest(method, "http://"+c.Nodes[0].HTTP()+"/api/brokerd/session", strings.NewReader(body)))
			r.Header.Set("X-Brokerd-Page", "1")
			for _, cookie := range cookies {
				r.AddCookie(cookie)
			}
			answer := orPanic(c.HTTPClient().Do(r))
			testmust.Succeed(t, answer.Body.Close())
			return answer
		}
		cookies := session("POST", `{"user": "guest", "password": "guest"}`).Cookies()
		for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
			time.Sleep(35 * time.Second)
			if got := session("GET", "", cookies...).StatusCode; got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		}
	})
}

func TestHTTPConnectionLimit(t *testing.T) {
	configured(t, func(c *config.Config) { c.HTTP.MaxConnections = 1 }, func(c *three, t *testing.T) {
		idle := orPanic(c.Dial(t.Context(), c.Nodes[0].HTTP()))
		defer idle.Close()
		testmust.Succeed(t, idle.SetReadDeadline(time.Now().Add(2*time.Second)))
		time.Sleep(time.Second)
		if _, body := get(t, c.node(0), "/api/whoami", "guest", "guest"); !strings.Contains(body, "guest") {
			t.Errorf("got %s", body)
		}
		if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the idle connection has kept its place: %v", err)
		}
	})
}

func TestRedirectHidesTheDefinitionsURL(t *testing.T) {
	t.Parallel()
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Referer() != "" {
			t.Errorf("the second server has learnt %s", r.Referer())
		}
		fmt.Fprint(w, `{"vhosts": [{"name": "fetched"}]}`)
	}))
	defer target.Close()
	first := httptest.NewServer(http.RedirectHandler(target.URL, http.StatusFound))
	defer first.Close()
	c := testcluster.Start(t, 1, func(c *config.Config) { c.Definitions.URL = first.URL + "?token=secret" })
	if c.Nodes[0].Broker().State().VHost("fetched") == nil {
		t.Error("the definitions were not loaded")
	}
}
