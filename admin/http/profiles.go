package http

import (
	nethttp "net/http"
	"net/http/pprof"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

const (
	// maxProfile bounds the time that a profile takes, in seconds.
	maxProfile = 300
	// loginDelay delays a refusal. Logins are serialized, so it bounds password guessing.
	loginDelay = time.Second
)

// profiles adds /debug/pprof for administrators. CPU profiles carry the label subsystem.
func (s *Server) profiles(mux *nethttp.ServeMux) {
	login := make(chan struct{}, 1)
	for path, handler := range map[string]nethttp.HandlerFunc{
		"GET /debug/pprof/":        pprof.Index,
		"GET /debug/pprof/cmdline": pprof.Cmdline,
		"GET /debug/pprof/profile": pprof.Profile,
		"GET /debug/pprof/symbol":  pprof.Symbol,
		"GET /debug/pprof/trace":   pprof.Trace,
	} {
		mux.HandleFunc(path, func(w nethttp.ResponseWriter, r *nethttp.Request) {
			if s.admit(w, r, login) && bounded(w, r) {
				handler(w, r)
			}
		})
	}
}

// admit reports whether the client is an administrator. If not, it writes the refusal.
func (s *Server) admit(w nethttp.ResponseWriter, r *nethttp.Request, login chan struct{}) bool {
	if !socket.IsLoopbackAddress(r.RemoteAddr) {
		nethttp.Error(w, "profiles are only for clients on this machine, as passwords would be sent unencrypted: use a tunnel",
			nethttp.StatusForbidden)
		return false
	}
	refuse := func() bool {
		w.Header().Set("WWW-Authenticate", `Basic realm="brokerd"`)
		nethttp.Error(w, "name and password of an administrator are needed", nethttp.StatusUnauthorized)
		return false
	}
	name, password, ok := r.BasicAuth()
	if !ok {
		return refuse()
	}
	select {
	case login <- struct{}{}:
		defer func() { <-login }()
	case <-r.Context().Done():
		return false
	}
	if err := s.opts.Administrator(name, password, true); err != nil {
		s.log.Warn("profiles refused", "user", name, "peer", r.RemoteAddr, "cause", err)
		select {
		case <-time.After(loginDelay):
		case <-r.Context().Done():
		}
		return refuse()
	}
	s.log.Info("profile read", "user", name, "peer", r.RemoteAddr, "path", r.URL.Path)
	return true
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
