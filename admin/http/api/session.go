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
	// pageHeader comes with each request of the page. Forms and images of other sites cannot send it, and scripts of theirs have to ask first.
	// Requests with it count on the session alone.
	pageHeader = "X-Brokerd-Page"
	// sessionCookie begins the name of the cookie, and the id of the cluster ends it: browsers send cookies to all ports of a host.
	sessionCookie = "brokerd_"
	// sessionLife is how long one is logged in.
	sessionLife = 12 * time.Hour
	// maxLogin is the most bytes of a request for a session: a name and a password. Anybody may send them.
	maxLogin = 4 << 10
)

// newSessionKey makes a key of the secret of the cluster, slowly, so that who has a session cannot find the secret by trying. Without one
// the key is for this process only.
func newSessionKey(secret string) []byte {
	if secret == "" {
		key := make([]byte, sha256.Size)
		_, _ = rand.Read(key) // never fails
		return key
	}
	return argon2.IDKey([]byte(secret), []byte("sessions of the management page"), 2, 19<<10, 1, sha256.Size)
}

// ofPage says whether the request comes from the page.
func (c *call) ofPage() bool { return c.r.Header.Get(pageHeader) != "" }

func (c *call) cookieName() string {
	id := c.state().ClusterID()
	return sessionCookie + id[:min(len(id), 8)]
}

// session is what the cookie says: until when who is logged in, and a code that only nodes of this cluster can make. It is over when the
// user gets another password.
func (a *API) session(u *meta.User, until int64) string {
	head := strconv.FormatInt(until, 10) + "." + base64.RawURLEncoding.EncodeToString([]byte(u.Name))
	mac := hmac.New(sha256.New, a.sessionKey())
	mac.Write([]byte(head + "."))
	mac.Write(u.PasswordHash)
	return head + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// resume logs in who has a session. Pages of other origins have none, whatever http.origins says.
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

// ofOtherOrigin says whether a page of another origin asks. Browsers say so in Sec-Fetch-Site; older ones only have Origin.
func ofOtherOrigin(r *nethttp.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin"
	}
	_, host, given := strings.Cut(r.Header.Get("Origin"), "://")
	return given && host != r.Host
}

// setCookie sets the cookie, or takes it away if value is empty.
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
	c.release() // strangers may be slow, and there are few places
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
		return nil, errLoginFailed // just deleted, or from another backend: a cookie names a stored user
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

// getSession tells a page what it may offer: for each virtual host, whether there is anything that the user may configure, write to or read.
func getSession(c *call) (any, error) {
	vhosts := []*object{}
	for v := range c.vhosts() {
		may := func(op auth.Operation) bool { return c.user.Grants.AllowsSome(op, v) }
		vhosts = append(vhosts, obj("name", v, "configure", may(auth.Configure), "write", may(auth.Write), "read", may(auth.Read)))
	}
	return obj("name", c.user.Name, "tags", orEmpty(c.user.Tags), "vhosts", vhosts, "cluster", c.api.Broker.ClusterName(), "node", c.ownName(),
		"version", c.api.Host.Usage().Release, "exchange_types", exchangeTypes()), nil
}
