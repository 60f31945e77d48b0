package metrics

import (
	"net/http"
	"net/netip"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
)

// maxScrapes is how many scrapes at a time a handler serves for one address alone.
const maxScrapes = 4

// shareScrapes answers 503 to an address that has used up its share, and gets no place soon.
func shareScrapes(serve http.HandlerFunc) http.Handler {
	pool := &slots.Pool{Size: slots.SizeFor(maxScrapes)}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _ := netip.ParseAddrPort(r.RemoteAddr) // a TCP listener has written it
		place := pool.TakeSoon(r.Context(), slots.Owner{Name: auth.Source(from.Addr())})
		if place == nil {
			http.Error(w, "too many scrapes at a time", http.StatusServiceUnavailable)
			return
		}
		defer place.Release()
		serve(w, r)
	})
}
