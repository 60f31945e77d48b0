package api

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	nethttp "net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// call is one request.
type call struct {
	api     *API
	w       nethttp.ResponseWriter
	r       *nethttp.Request
	query   url.Values
	params  map[string]string // of the path
	route   *route
	user    *auth.Identity           // nil without a login
	admin   grpc.ClientConnInterface // for user
	foreign bool                     // sent by a page of an allowed foreign origin
	samples int                      // in the response so far
	release func()                   // frees the worker slot; nil until work
	leave   func()                   // ends the request in the user's share; may be nil
	wait    time.Duration            // see patient
	begun   bool                     // the status and a part of the body are sent
	cuts    []string                 // what the response leaves out; see noteCut

	cookieBytes int // in the response so far
	lateCookies []lateCookie

	publishers *adminv1.CountPublishersResponse // cached by showPublishers
	diagnose   func(*adminv1.Queue) string      // cached by showDiagnosis
}

func (c *call) ctx() context.Context { return c.r.Context() }

func (c *call) state() *meta.State { return c.api.Broker.State() }

// likeRabbitMQ reports whether the client gets RabbitMQ's answers. The page expects brokerd's.
func (c *call) likeRabbitMQ() bool { return c.api.Broker.Admin().ToolsLikeRabbitMQ() && !c.ofPage() }

// created answers a PUT, and is true if the object is new.
type created bool

// accepted answers a change that may continue in the background.
type accepted struct{}

// located answers a POST with the location of the new object.
type located string

var knownMethods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}

// serve answers the request. It checks method and path, then the login, then the rights.
func (c *call) serve() {
	if !slices.Contains(knownMethods, c.r.Method) {
		c.w.WriteHeader(nethttp.StatusNotImplemented)
		return
	}
	path, ok := segments(rawPath(c.r))
	if !ok {
		c.w.WriteHeader(nethttp.StatusBadRequest)
		return
	}
	if c.pages(path) {
		return
	}
	found, params := c.api.routes.find(path[1:])
	if found == nil {
		c.fail(errNotFound)
		return
	}
	c.params = params
	c.restoreNames()
	c.w.Header().Set("Allow", found.allow())
	method := c.r.Method
	if method == nethttp.MethodHead {
		method = nethttp.MethodGet
	}
	if method == nethttp.MethodOptions {
		c.options(found)
		return
	}
	if c.route = found.methods[method]; c.route == nil {
		c.w.WriteHeader(nethttp.StatusMethodNotAllowed)
		return
	}
	defer func() {
		if c.release != nil {
			c.release()
		}
		if c.leave != nil {
			c.leave()
		}
	}()
	var warnings admin.Warnings
	c.r = c.r.WithContext(warnings.In(c.ctx()))
	answer, err := c.handle()
	c.warn(append(warnings.All(), c.cuts...))
	if c.ctx().Err() != nil && !c.begun {
		c.w.WriteHeader(nethttp.StatusServiceUnavailable) // the client is usually gone
		return
	}
	if err != nil {
		c.fail(err)
		return
	}
	c.answer(answer)
}

// options answers OPTIONS, including CORS preflights.
func (c *call) options(p *pathRoutes) {
	h := c.w.Header()
	if c.foreign {
		h.Set("Access-Control-Allow-Methods", p.allow())
		if asked := c.r.Header.Get("Access-Control-Request-Headers"); asked != "" {
			h.Set("Access-Control-Allow-Headers", asked)
		}
	}
	h.Set("Content-Length", "0")
	c.w.WriteHeader(nethttp.StatusOK)
}

// work admits the request, and waits for a worker slot.
func (c *call) work() (err error) {
	if c.user != nil {
		if c.leave, err = c.api.shares.enter(c.ctx(), c.owner()); err != nil {
			return err
		}
	}
	return c.takeSlot()
}

func (c *call) takeSlot() error {
	slot := c.api.shares.calls.Take(c.ctx(), c.owner(), 1)
	if slot == nil {
		return c.ctx().Err()
	}
	c.release = slot.Release
	return nil
}

// handle authorizes the request and calls its handler.
func (c *call) handle() (any, error) {
	if c.route.need != anybody || c.logsInToProbe() {
		if err := c.login(); err != nil {
			return nil, err
		}
	}
	if err := c.work(); err != nil {
		return nil, err
	}
	c.w.Header().Set("Vary", "accept, accept-encoding, origin")
	if !accepts(c.r.Header.Values("Accept")) {
		return nil, errNotAcceptable
	}
	if err := c.permit(); err != nil {
		c.audit(audit.Entry{Kind: audit.Refusal, Action: "Access", VHost: c.params["vhost"], Object: c.r.URL.Path, Detail: c.r.Method, Error: err.Error()})
		return nil, err
	}
	if vhost, ok := c.params["vhost"]; ok && !c.route.strange && c.state().VHost(vhost) == nil {
		if c.route.method == nethttp.MethodGet || c.route.method == nethttp.MethodDelete {
			return nil, errNotFound
		}
		return nil, errVHostNotFound
	}
	return c.route.handle(c)
}

// errNotAcceptable refuses clients that do not accept JSON. It has no body.
var errNotAcceptable = &problem{status: nethttp.StatusNotAcceptable}

func accepts(headers []string) bool {
	if len(headers) == 0 {
		return true
	}
	for part := range strings.SplitSeq(strings.Join(headers, ","), ",") {
		kind, _, _ := strings.Cut(part, ";")
		switch strings.TrimSpace(strings.ToLower(kind)) {
		case "*/*", "application/*", "application/json":
			return true
		}
	}
	return false
}

// Refusals of logins. The first two have no body.
var (
	errNoLogin        = &problem{status: nethttp.StatusUnauthorized}
	errMalformedLogin = &problem{status: nethttp.StatusBadRequest}
	errLoginFailed    = &problem{nethttp.StatusUnauthorized, "not_authorized", "Login failed"}
)

func (c *call) login() error {
	if c.ofPage() {
		return c.resume()
	}
	header := c.r.Header.Get("Authorization")
	if header == "" {
		return errNoLogin
	}
	scheme, encoded, _ := strings.Cut(header, " ")
	if strings.EqualFold(scheme, "bearer") {
		return c.authenticate(auth.Credentials{Password: strings.TrimSpace(encoded), Bearer: true})
	}
	if !strings.EqualFold(scheme, "basic") {
		return errLoginFailed
	}
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	name, password, ok := strings.Cut(string(raw), ":")
	if err != nil || !ok {
		return errMalformedLogin
	}
	return c.authenticate(auth.Credentials{Name: name, Password: password})
}

// authenticate is identify for a login that is counted, unlike the requests of a session.
func (c *call) authenticate(given auth.Credentials) error {
	err := c.identify(given)
	if err == nil {
		c.api.accepted.Add(1)
	}
	return err
}

func (c *call) identify(given auth.Credentials) error {
	if c.api.OnlyTokens && !given.Bearer {
		return c.refuseLogin(given.ShownName(), auth.Refused("auth.oauth2.http_passwords allows only bearer tokens"))
	}
	from, _ := netip.ParseAddrPort(c.r.RemoteAddr) // a TCP listener has written it
	given.Address, given.Loopback, given.Repeatable = from.Addr(), onLoopback(c.r), true
	// A waiting login holds a connection, so an address that guesses gets only its share of those.
	place := c.api.shares.enterLogin(slots.Owner{Name: auth.Source(given.Address)})
	defer place.Release()
	throttled := c.api.Broker.Backends().Throttles(given.Address)
	given.Crowded = place == nil && throttled
	ctx := c.loginContext()
	if throttled && place != nil {
		// A health check may give up before the wait is over. Its password is checked all the same, so
		// that its next request need not wait.
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, maxLoginWait)
	defer cancel()
	defer context.AfterFunc(c.api.life, cancel)()
	u, err := c.api.Broker.Login(ctx, given)
	if err != nil {
		return c.loginFailed(given.ShownName(), err)
	}
	c.user, c.admin = u, c.api.Admin.As(u, c.r.RemoteAddr)
	return nil
}

// loginContext names the client for Broker.Login, which records its own refusals.
func (c *call) loginContext() context.Context {
	return audit.WithActor(c.ctx(), audit.Actor{Address: c.r.RemoteAddr, Protocol: "HTTP"})
}

// audit records what does not pass the admin API.
func (c *call) audit(e audit.Entry) {
	c.api.Broker.Records().Audit().Add(audit.Actor{User: c.user.Name, Address: c.r.RemoteAddr, Protocol: "HTTP"}.Sign(e))
}

// refuseLogin is loginFailed for a login that has not reached the broker.
func (c *call) refuseLogin(name string, cause error) error {
	if errors.Is(cause, auth.ErrLoginRefused) {
		c.api.Broker.Records().Audit().Refused(name, c.r.RemoteAddr, "HTTP", cause)
	}
	return c.loginFailed(name, cause)
}

// loginFailed logs the cause, and returns an answer without it.
func (c *call) loginFailed(name string, cause error) error {
	c.api.log.Warn("HTTP login refused", "user", name, "address", c.r.RemoteAddr, "error", cause)
	if !errors.Is(cause, auth.ErrLoginRefused) {
		return &problem{nethttp.StatusServiceUnavailable, "service_unavailable", auth.ErrLoginDelayed.Error()}
	}
	c.api.refused.Add(1)
	return errLoginFailed
}

// requireTag refuses a user without a management tag. An operator cannot look up the tags of an
// external user, so the log shows them.
func (c *call) requireTag() error {
	if c.has("management", "policymaker", "monitoring", "administrator") {
		return nil
	}
	if c.user.External() {
		c.api.log.Warn("HTTP login refused", "user", c.user.Name, "address", c.r.RemoteAddr, "backend", c.user.Backend, "tags", c.user.Tags,
			"error", fmt.Sprintf("no management tag; the steps of the login show why (%s)", shell.Help("auth explain")))
	}
	return errNotManagement
}

func (c *call) has(tags ...string) bool {
	return slices.ContainsFunc(tags, func(t string) bool { return slices.Contains(c.user.Tags, t) })
}

func (c *call) isAdministrator() bool { return c.has("administrator") }
func (c *call) isMonitor() bool       { return c.has("monitoring", "administrator") }

// sees reports whether the user may list the contents of a vhost.
func (c *call) sees(vhost string) bool {
	return c.isAdministrator() || c.user.AllowsVHost(vhost)
}

// viewer returns a connection to the admin API that shows only the virtual hosts that the user
// sees. Unlike in the admin API, even a monitoring user needs permissions to see one.
func (c *call) viewer() grpc.ClientConnInterface {
	if c.isAdministrator() {
		return c.api.observer
	}
	user := *c.user
	user.Tags = []string{"management"}
	return c.api.Admin.As(&user, c.r.RemoteAddr)
}

func (c *call) permit() error {
	refuse := func(reason string) error {
		return &problem{nethttp.StatusUnauthorized, "not_authorised", reason}
	}
	need := c.route.need
	if need == anybody {
		return nil
	}
	if err := c.requireTag(); err != nil {
		return err
	}
	vhost, named := c.params["vhost"]
	seen := !named || c.state().VHost(vhost) == nil || c.sees(vhost)
	switch {
	case need == monitoring && !c.isMonitor():
		return refuse("Not monitor user")
	case need == administrator && !c.isAdministrator():
		return refuse("Not administrator user")
	case need == inVHost && !seen:
		return refuse("User not authorised to access virtual host")
	case need == policymaker && !(c.has("policymaker", "administrator") && seen):
		return refuse("User not authorised to access object")
	}
	return nil
}

func (c *call) fail(err error) {
	p := c.problemOf(err)
	h := c.w.Header()
	// the page must not trigger the browser's password dialog
	if (p == errNoLogin || p == errLoginFailed) && !c.ofPage() {
		scheme := "Basic"
		if c.api.OnlyTokens {
			scheme = "Bearer"
		}
		h.Set("WWW-Authenticate", scheme+` realm="RabbitMQ Management"`)
	}
	if p == errLoginFailed && c.likeRabbitMQ() {
		p = &problem{p.status, p.error, "Not_Authorized"}
	}
	if p.status >= nethttp.StatusInternalServerError {
		c.api.log.Warn("HTTP request failed", "method", c.r.Method, "path", c.r.URL.Path, "error", err)
	}
	if p.error == "" {
		c.w.WriteHeader(p.status)
		return
	}
	c.send(p.status, obj("error", p.error, "reason", p.reason))
}

// answer sends what a handler has returned.
func (c *call) answer(v any) {
	h := c.w.Header()
	switch v := v.(type) {
	case nil:
		c.w.WriteHeader(nethttp.StatusNoContent)
	case created:
		code := nethttp.StatusNoContent
		if v {
			code = nethttp.StatusCreated
			h.Set("Content-Length", "0")
		}
		c.w.WriteHeader(code)
	case accepted:
		c.w.WriteHeader(nethttp.StatusAccepted)
	case located:
		h.Set("Location", string(v))
		h.Set("Content-Length", "0")
		c.w.WriteHeader(nethttp.StatusCreated)
	case failedCheck:
		c.send(nethttp.StatusServiceUnavailable, v.object)
	case streamed:
	default:
		h.Set("Cache-Control", "no-cache")
		if tag := c.r.Header.Get("If-None-Match"); tag == "*" || tag != "" && tag == h.Get("ETag") {
			c.w.WriteHeader(nethttp.StatusNotModified)
			return
		}
		c.send(nethttp.StatusOK, v)
	}
}

var errTooBusy = &problem{nethttp.StatusServiceUnavailable, "service_unavailable", "too many clients are reading large answers: try again later"}

// patient makes send wait longer for memory, because the response holds the only copy of its data.
func (c *call) patient() { c.wait = maxSending }

// send writes JSON. It holds the worker slot while it waits for memory, to bound waiting bodies.
func (c *call) send(code int, v any) {
	body := appendJSON(nil, v)
	room, ok := c.awaitRoom(body)
	if !ok {
		c.fail(errTooBusy)
		return
	}
	defer room.Release()
	if c.release != nil {
		c.release()
	}
	c.setJSONHeaders()
	c.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_ = nethttp.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(maxSending))
	c.w.WriteHeader(code)
	if c.r.Method != nethttp.MethodHead {
		_, _ = c.w.Write(body) // the client may be gone
	}
}

func (c *call) setJSONHeaders() {
	h := c.w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Security-Policy", "default-src 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
}

// awaitRoom waits until a body may be sent. The claim is nil for a small one.
func (c *call) awaitRoom(body []byte) (room *slots.Claim, ok bool) {
	if len(body) <= smallAnswer {
		return nil, true
	}
	owner := c.owner()
	if c.wait > 0 || !c.api.shares.strict() { // the only copy of some data must not fail for a share
		owner.Name = rand.Text()
	}
	ctx, cancel := context.WithTimeout(c.ctx(), max(c.wait, maxWait))
	defer cancel()
	room = c.api.shares.answers.Take(ctx, owner, min(cap(body), maxAnswers))
	return room, room != nil
}
