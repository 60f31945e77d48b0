package metrics

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

type slowScraper struct{ http.ResponseWriter }

func (s slowScraper) Write(b []byte) (int, error) {
	time.Sleep(time.Minute)
	return s.ResponseWriter.Write(b)
}

func TestSlowScrapesLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newExporter(t, world(1))
		for _, h := range []http.Handler{e.Handler(), e.PerObject(false)} {
			status := func(from string) int {
				w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/metrics/per-object", nil)
				r.RemoteAddr = from
				h.ServeHTTP(slowScraper{w}, r)
				return w.Code
			}
			for from, want := range map[string]int{"192.0.2.1:2": 503, "192.0.2.2:1": 200} {
				var slow sync.WaitGroup
				for range maxScrapes {
					slow.Go(func() { status("192.0.2.1:1") })
					synctest.Wait()
				}
				if got := status(from); got != want {
					t.Errorf("%s got %d, want %d", from, got, want)
				}
				slow.Wait()
			}
		}
	})
}
