package api

import (
	"context"
	"log/slog"
	"net"
	nethttp "net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
)

// Options make an API.
type Options struct {
	Broker *cluster.Broker  // must not be nil
	AMQP   *frontend.Server // must not be nil
	Admin  *admin.Server    // must not be nil
	Host   admin.Host       // must not be nil
	// NotReady says why the node does not serve clients, "" if it does. It must not be nil.
	NotReady func() string
	// TargetSize is the number of nodes that the health check expects to be running.
	TargetSize int
	// NodeTags are the labels of this node, each as KEY=VALUE.
	NodeTags []string
	// PathPrefix is the path at which browsers see the page, "" for the root.
	PathPrefix string
	// Product and Version are what clients are told that this is.
	Product, Version string
	MaxBody          int64    // bytes of a request
	Origins          []string // of pages that browsers let use the API, "*" for any
	// Insecure lets clients beyond loopback in without TLS.
	Insecure bool
	// Secret is what the nodes of a cluster share, so that who has logged in on the page of one has on all; empty if they share nothing.
	Secret string
	Logger *slog.Logger // slog.Default() if nil
}

// Bounds of an API.
const (
	// maxCalls bounds the requests that are worked on at a time; more wait. Sending answers does not count.
	maxCalls = 32
	// maxLogins bounds the passwords that are checked at a time.
	maxLogins = 4
	// maxArrival is how long the body of a request may take to arrive.
	maxArrival = 30 * time.Second
	// maxSending is how long a client may take to read an answer.
	maxSending = time.Minute
	// maxAnswers bounds the bytes of answers that clients are reading. Small ones do not count.
	maxAnswers  = 256 << 20
	smallAnswer = 64 << 10
	// maxWait is how long an answer waits for others to be read.
	maxWait = 2 * time.Second
)

// API is the management API of a node. Make it with New.
type API struct {
	Options
	log    *slog.Logger
	routes routeTable
	calls  chan struct{} // filled by requests under way
	logins chan struct{} // filled by those whose password is checked
	shares shares        // of users
	// answers has the bytes of answers that are being sent.
	answers *semaphore.Weighted
	// observer sees what any user may see of the whole cluster, such as the totals of the overview.
	observer grpc.ClientConnInterface

	began time.Time

	accepted, refused atomic.Uint64 // logins

	// sessionKey signs sessions. The first call takes a moment.
	sessionKey func() []byte

	life   context.Context // ends with Close
	end    context.CancelFunc
	errand sync.WaitGroup // what goes on after its request was answered
}

// New returns an API that serves until Close.
func New(o Options) *API {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	a := &API{Options: o, log: o.Logger, routes: newRouteTable(routes), calls: make(chan struct{}, maxCalls), logins: make(chan struct{}, maxLogins),
		answers: semaphore.NewWeighted(maxAnswers), began: time.Now(), observer: o.Admin.As(&auth.Identity{Tags: []string{"monitoring"}}, "http")}
	a.sessionKey = sync.OnceValue(func() []byte { return newSessionKey(o.Secret) })
	a.life, a.end = context.WithCancel(context.Background())
	return a
}

// Logins counts the passwords that were right and wrong.
func (a *API) Logins() (accepted, refused uint64) { return a.accepted.Load(), a.refused.Load() }

// Close ends what is under way.
func (a *API) Close() {
	a.end()
	a.errand.Wait()
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w nethttp.ResponseWriter, r *nethttp.Request) {
	c := &call{api: a, w: w, r: r, query: r.URL.Query()}
	if !a.Insecure && r.TLS == nil && !onLoopback(r) {
		c.fail(&problem{nethttp.StatusForbidden, "not_authorised", "this API is not served beyond loopback without TLS, as passwords would be sent " +
			"unencrypted: set http.tls.cert and http.tls.key, or http.insecure: true if the network is private"})
		return
	}
	control := nethttp.NewResponseController(w)
	arrival := time.Time{}
	if r.ContentLength != 0 {
		arrival = time.Now().Add(maxArrival)
	}
	_ = control.SetReadDeadline(arrival)                                        // a connection without deadlines is as good
	defer func() { _ = control.SetWriteDeadline(time.Now().Add(maxSending)) }() // what is not written yet is after this
	c.allowOrigin()
	if err := crossOrigin.Check(r); err != nil && !c.foreign {
		c.fail(&problem{nethttp.StatusForbidden, "not_authorised", "pages of other origins may change nothing unless http.origins names them"})
		return
	}
	c.serve()
}

// crossOrigin knows changes that a browser sends for pages of other origins, with the login that it remembers.
var crossOrigin = nethttp.NewCrossOriginProtection()

func onLoopback(r *nethttp.Request) bool {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	return err == nil && net.ParseIP(host).IsLoopback()
}

// allowOrigin lets a browser give the answer to the page that asks, if that is from a place that may have it.
func (c *call) allowOrigin() {
	c.w.Header().Set("Vary", "origin")
	origin := c.r.Header.Get("Origin")
	if origin == "" || !slices.Contains(c.api.Origins, origin) && !slices.Contains(c.api.Origins, "*") {
		return
	}
	h := c.w.Header()
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	c.foreign = true
}
