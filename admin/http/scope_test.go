package http

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestMetricsOnAnotherPort(t *testing.T) {
	t.Parallel()
	for accept, want := range map[string]int{"text/html,*/*": 200, "text/plain,*/*": 404} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://[::1]:8080/metrics", nil)
		r.Header.Set("Accept", accept)
		Scope{MetricsAt: ":15692"}.apply(nil).ServeHTTP(w, r)
		if linked := strings.Contains(w.Body.String(), `href="http://[::1]:15692/metrics"`); w.Code != want || linked != (want == 200) {
			t.Errorf("%s: got %d, want %d: %s", accept, w.Code, want, w.Body)
		}
	}
}
