package http

import (
	"errors"
	nethttp "net/http"
	"net/http/pprof"
	"net/netip"
	"runtime"
	"strconv"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/socket"
)

// maxProfile bounds the time that a profile takes, in seconds.
const maxProfile = 300

// profiles adds /debug/pprof for administrators. CPU profiles carry the label subsystem.
func (s *Server) profiles(mux *nethttp.ServeMux) {
	for path, handler := range map[string]nethttp.HandlerFunc{
		"GET /debug/pprof/":        pprof.Index,
		"GET /debug/pprof/cmdline": pprof.Cmdline,
		"GET /debug/pprof/mutex":   mutexProfile,
		"GET /debug/pprof/profile": pprof.Profile,
		"GET /debug/pprof/symbol":  pprof.Symbol,
		"GET /debug/pprof/trace":   pprof.Trace,
	} {
		mux.HandleFunc(path, func(w nethttp.ResponseWriter, r *nethttp.Request) { s.profile(w, r, handler) })
	}
}

// mutexProfile records the waits for locks while it runs, which costs too much otherwise.
func mutexProfile(w nethttp.ResponseWriter, r *nethttp.Request) {
	if runtime.SetMutexProfileFraction(1) == 0 { // otherwise an earlier request ends the recording
		defer runtime.SetMutexProfileFraction(0)
	}
	pprof.Handler("mutex").ServeHTTP(w, r)
}

// profile runs handler for as long as the client is an administrator.
func (s *Server) profile(w nethttp.ResponseWriter, r *nethttp.Request, handler nethttp.HandlerFunc) {
	if !socket.IsLoopbackAddress(r.RemoteAddr) {
		nethttp.Error(w, "profiles are only for clients on this machine, as passwords would be sent unencrypted: use a tunnel",
			nethttp.StatusForbidden)
		return
	}
	refuse := func() {
		w.Header().Set("WWW-Authenticate", `Basic realm="brokerd"`)
		nethttp.Error(w, "name and password of an administrator are needed", nethttp.StatusUnauthorized)
	}
	name, password, ok := r.BasicAuth()
	if !ok {
		refuse()
		return
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // a TCP listener has written it
	given := auth.Credentials{Name: name, Password: password, Address: from.Addr(), Loopback: true, Repeatable: true}
	ctx, stop, err := s.opts.Administrator(r.Context(), given)
	if err != nil {
		s.log.Warn("profiles refused", "user", given.ShownName(), "peer", r.RemoteAddr, "cause", err)
		if errors.Is(err, auth.ErrLoginDelayed) {
			nethttp.Error(w, auth.ErrLoginDelayed.Error(), nethttp.StatusServiceUnavailable)
		} else {
			refuse()
		}
		return
	}
	defer stop()
	s.log.Info("profile read", "user", given.ShownName(), "peer", r.RemoteAddr, "path", r.URL.Path)
	if bounded(w, r) {
		handler(w, r.WithContext(ctx))
	}
}

// bounded refuses profiles that would take too long.
func bounded(w nethttp.ResponseWriter, r *nethttp.Request) bool {
	text := r.URL.Query().Get("seconds")
	if text == "" {
		return true
	}
	if seconds, err := strconv.ParseFloat(text, 64); err != nil || !(seconds >= 0 && seconds <= maxProfile) {
		nethttp.Error(w, "seconds is not a number between 0 and "+strconv.Itoa(maxProfile), nethttp.StatusBadRequest)
		return false
	}
	return true
}
