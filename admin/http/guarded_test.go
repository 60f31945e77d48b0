package http

import (
	"io"
	nethttp "net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestPanicEndsOneRequest(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(guarded(nethttp.HandlerFunc(func(nethttp.ResponseWriter, *nethttp.Request) { panic(contain.Drill("handler")) })))
	defer s.Close()
	r, err := s.Client().Get(s.URL)
	testmust.Succeed(t, err)
	defer r.Body.Close()
	if body, err := io.ReadAll(r.Body); err != nil || r.StatusCode != 500 || !strings.Contains(string(body), "internal error") || contain.Admin.Count() == 0 {
		t.Errorf("got %d %s, %v", r.StatusCode, body, err)
	}
}
