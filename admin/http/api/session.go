package api

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/crypto/argon2"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// pageHeader marks the page's requests, which log in only by session. Other sites' forms and
	// images cannot send it, and their scripts need a preflight.
	pageHeader = "X-Brokerd-Page"
	// sessionCookie is followed by the cluster ID, as browsers send cookies to all ports of a host.
	sessionCookie = "brokerd_"
	sessionLife   = 12 * time.Hour
	// maxLogin bounds the bytes of a login request, which anybody may send.
	maxLogin = 4 << 10
)

// newSessionKey derives the key slowly, so that a cookie does not help to guess the secret. Without
// a secret, the key is valid only in this process.
func newSessionKey(secret string) []byte {
	if secret == "" {
		key := make([]byte, sha256.Size)
		_, _ = rand.Read(key) // never fails
		return key
	}
	return argon2.IDKey([]byte(secret), []byte("sessions of the management page"), 2, 19<<10, 1, sha256.Size)
}

func (c *call) ofPage() bool { return c.r.Header.Get(pageHeader) != "" }

func (c *call) cookieName() string {
	id := c.state().ClusterID()
	return sessionCookie + id[:min(len(id), 8)]
}

// session returns a cookie value: expiry, user and MAC. A password change invalidates it.
func (a *API) session(u *meta.User, until int64) string {
	head := strconv.FormatInt(until, 10) + "." + base64.RawURLEncoding.EncodeToString([]byte(u.Name))
	mac := hmac.New(sha256.New, a.sessionKey())
	mac.Write([]byte(head + "."))
	mac.Write(u.PasswordHash)
	return head + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// resume logs in by session cookie. It refuses other origins, regardless of http.origins.
func (c *call) resume() error {
	cookie, err := c.r.Cookie(c.cookieName())
	if err != nil || ofOtherOrigin(c.r) {
		return errNoLogin
	}
	deadline, rest, _ := strings.Cut(cookie.Value, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	until, err := strconv.ParseInt(deadline, 10, 64)
	name, wrong := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || wrong != nil || time.Now().Unix() >= until {
		return errNoLogin
	}
	u := c.state().User(string(name))
	if u == nil || !hmac.Equal([]byte(cookie.Value), []byte(c.api.session(u, until))) {
		return errNoLogin
	}
	user, err := c.api.Broker.AuthenticateExternal(u.Name, onLoopback(c.r))
	if err != nil || user.Backend != auth.Internal {
		return errNoLogin
	}
	c.user, c.admin = user, c.api.Admin.As(user, c.r.RemoteAddr)
	return nil
}

// ofOtherOrigin uses Sec-Fetch-Site, or Origin for older browsers.
func ofOtherOrigin(r *nethttp.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin"
	}
	_, host, given := strings.Cut(r.Header.Get("Origin"), "://")
	return given && host != r.Host
}

// setCookie deletes the cookie if value is empty.
func (c *call) setCookie(value string) {
	k := &nethttp.Cookie{Name: c.cookieName(), Value: value, Path: c.api.PathPrefix + "/api/", HttpOnly: true, SameSite: nethttp.SameSiteStrictMode,
		Secure: c.r.TLS != nil || c.r.Header.Get("X-Forwarded-Proto") == "https", MaxAge: int(sessionLife.Seconds())}
	if value == "" {
		k.MaxAge = -1
	}
	nethttp.SetCookie(c.w, k)
}

func postSession(c *call) (any, error) {
	if !c.ofPage() || ofOtherOrigin(c.r) {
		return nil, &problem{nethttp.StatusForbidden, "not_authorised", "sessions are for pages of this node: the header " + pageHeader + " must be there"}
	}
	c.release() // a slow stranger must not hold a worker slot
	c.r.Body = nethttp.MaxBytesReader(c.w, c.r.Body, maxLogin)
	f := c.fields("user", "password")
	if f.err != nil {
		return nil, f.err
	}
	name, ok := f.values["user"].(string)
	password, is := f.values["password"].(string)
	if !ok || !is {
		return nil, bad("user and password: want strings")
	}
	if err := c.authenticate(name, password); err != nil {
		return nil, err
	}
	if err := c.work(); err != nil {
		return nil, err
	}
	if !c.has("management", "policymaker", "monitoring", "administrator") {
		return nil, errNotManagement
	}
	u := c.user.Stored()
	if u == nil {
		return nil, errLoginFailed // just deleted, or from a backend without stored users
	}
	c.setCookie(c.api.session(u, time.Now().Add(sessionLife).Unix()))
	return getSession(c)
}

// errNotManagement refuses users who may use AMQP only.
var errNotManagement = &problem{nethttp.StatusUnauthorized, "not_authorised", "Not management user"}

func deleteSession(c *call) (any, error) {
	c.setCookie("")
	return nil, nil
}

// getSession tells the page which kinds of operations the user may perform in each vhost.
func getSession(c *call) (any, error) {
	vhosts := []*object{}
	for v := range c.vhosts() {
		may := func(op auth.Operation) bool { return c.user.Grants.AllowsSome(op, v) }
		vhosts = append(vhosts, obj("name", v, "configure", may(auth.Configure), "write", may(auth.Write), "read", may(auth.Read)))
	}
	return obj("name", c.user.Name, "tags", c.user.Tags, "vhosts", vhosts, "cluster", c.api.Broker.ClusterName(), "node", c.ownName(),
		"version", c.api.Host.Usage().Release, "exchange_types", exchangeTypes()), nil
}
