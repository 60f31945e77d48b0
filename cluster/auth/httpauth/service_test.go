package httpauth

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/auth"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func serve(t *testing.T, get bool, h http.HandlerFunc) *Service {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return New(Options{UserURL: server.URL + "/user", VHostURL: server.URL + "/vhost", ResourceURL: server.URL + "/resource", TopicURL: server.URL + "/topic", Get: get})
}

func TestRequests(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"GET", "POST"} {
		seen := make(chan string, 1)
		s := serve(t, method == "GET", func(w http.ResponseWriter, r *http.Request) {
			_ = r.ParseForm()
			seen <- r.Method + " " + r.URL.Path + " " + r.Form.Encode()
			fmt.Fprint(w, "Allow  x Y\n")
		})
		expect := func(err error, want string) {
			if got := <-seen; err != nil || got != method+" "+want {
				t.Fatalf("got %s, %v\nwant %s", got, err, want)
			}
		}
		c := auth.Credentials{Name: "a&b", Password: "p=q", VHost: "v", ClientID: "c", Address: netip.MustParseAddr("127.0.0.1")}
		a, err := s.Login(t.Context(), c)
		expect(err, "/user client_id=c&password=p%3Dq&username=a%26b&vhost=v")
		for kind, want := range map[string]string{
			"vhost": "/vhost client_id=c&ip=%3A%3Affff%3A127.0.0.1&tags=x+y&username=a%26b&vhost=v",
			"queue": "/resource client_id=c&name=n&permission=read&resource=queue&tags=x+y&username=a%26b&vhost=v",
			"topic": "/topic name=n&permission=read&resource=topic&routing_key=k&tags=x+y&username=a%26b&" +
				"variable_map.client_id=c&variable_map.username=a%26b&variable_map.vhost=v&vhost=v",
		} {
			expect(a.Ask(t.Context(), c, auth.Question{Resource: auth.Resource{Kind: kind, Name: "n", VHost: "v"}, Op: auth.Read, Key: "k"}), want)
		}
	}
}

func TestOtherAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status  int
		body    string
		refused bool
	}{
		{200, "deny hush is wrong", true}, {403, "allow", true}, {200, "allowed hush", false}, {200, "", false}, {500, "allow", false},
		{307, "allow", false}, {200, "allow " + strings.Repeat("x", maxAnswer), false}, {0, "hush\r\n\r\n", false},
	} {
		s := serve(t, true, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/user" {
				t.Error("a redirect is followed")
			}
			if c.status == 0 {
				conn, _, _ := w.(http.Hijacker).Hijack()
				fmt.Fprint(conn, c.body)
				_ = conn.Close()
				return
			}
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		})
		var trace auth.Trace
		_, err := s.Login(t.Context(), auth.Credentials{Name: "ann", Password: "hush", Trace: &trace})
		if err == nil || errors.Is(err, auth.ErrLoginRefused) != c.refused || strings.Contains(fmt.Sprint(err, trace), "hush") {
			t.Errorf("%d %.20s: got %v, %v", c.status, c.body, err, trace)
		}
	}
}
