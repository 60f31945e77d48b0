package api

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/crypto/argon2"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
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
	maxLogin = 16 << 10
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
	return sessionCookie + id[:min(len(id), 8)] + c.originSuffix()
}

// session returns a cookie value: expiry, user and MAC. A password change invalidates it.
func (a *API) session(u *meta.User, until int64) string {
	head := strconv.FormatInt(until, 10) + "." + base64.RawURLEncoding.EncodeToString([]byte(u.Name))
	mac := hmac.New(sha256.New, a.sessionKey())
	mac.Write([]byte(head + "."))
	mac.Write(u.PasswordHash)
	return head + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// externalSession is sealed in the cookie of a user from another backend. No node keeps anything:
// each request logs in with the secret again, so the session ends when the backend refuses that.
type externalSession struct {
	Name, Password string // from the form
	signOn                // or else from single sign-on
	oauth.Tokens
	Origin  string    // the link of the chain that has accepted the secret; no other sees it again
	Expires time.Time // of the identity, if it does
	Renewal string    // if not empty, Refresh and ID are in the renewal with this Session
}

// renewal holds the tokens that only a renewal and a logout need, if they do not fit beside the access token.
type renewal struct{ Session, Refresh, ID string }

func (c *call) renewalCookie() string { return c.cookieName() + "_renewal" }

// storeSession sets the cookies of s. What each request needs comes first.
func (c *call) storeSession(s externalSession, until time.Time) error {
	s.Renewal = ""
	whole, err := c.sealedValue(c.cookieName(), s, until)
	if err == nil && (len(whole) <= cookiePart || s.Refresh+s.ID == "") {
		c.setCookie(c.cookieName(), whole, time.Until(until))
		c.dropRenewal()
		return nil
	}
	r := renewal{rand.Text(), s.Refresh, s.ID}
	s.Renewal, s.Refresh, s.ID = r.Session, "", ""
	if err := c.seal(c.cookieName(), s, until); err != nil {
		return err
	}
	return c.seal(c.renewalCookie(), r, until)
}

// storedSession reads what storeSession has set.
func (c *call) storedSession() (s externalSession, until time.Time, ok bool) {
	until, ok = c.unseal(c.cookieName(), &s)
	if !ok || s.Renewal == "" {
		return s, until, ok
	}
	var r renewal
	if _, found := c.unseal(c.renewalCookie(), &r); found && r.Session == s.Renewal {
		s.Refresh, s.ID = r.Refresh, r.ID
	}
	return s, until, true
}

func (c *call) dropRenewal() {
	if c.cookie(c.renewalCookie()) != "" {
		c.setCookie(c.renewalCookie(), "", 0)
	}
}

func (c *call) endSession() {
	c.setCookie(c.cookieName(), "", 0)
	c.dropRenewal()
}

func (s *externalSession) credentials() auth.Credentials {
	if s.Client != "" {
		return auth.Credentials{Password: s.Access, Bearer: true, Origin: s.Origin}
	}
	return auth.Credentials{Name: s.Name, Password: s.Password, Origin: s.Origin}
}

func (c *call) resumeExternal(s externalSession) error {
	if !s.Expires.IsZero() && !time.Now().Before(s.Expires) {
		return errNoLogin
	}
	if err := c.identify(s.credentials()); err != errLoginFailed {
		return err
	}
	if s.Refresh == "" && s.Renewal == "" { // repeating an outdated password could lock the account
		c.endSession()
	}
	return errNoLogin
}

// resume logs in by session cookie.
func (c *call) resume() error {
	var s externalSession
	if _, ok := c.unseal(c.cookieName(), &s); ok {
		return c.resumeExternal(s)
	}
	cookie := c.cookie(c.cookieName())
	deadline, rest, _ := strings.Cut(cookie, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	until, err := strconv.ParseInt(deadline, 10, 64)
	name, wrong := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || wrong != nil || time.Now().Unix() >= until {
		return errNoLogin
	}
	u := c.state().User(string(name))
	if u == nil || c.api.OnlyTokens || !hmac.Equal([]byte(cookie), []byte(c.api.session(u, until))) {
		return errNoLogin
	}
	user, err := c.api.Broker.Login(c.loginContext(), auth.Credentials{Name: u.Name, Verified: true, Origin: auth.Internal, Loopback: onLoopback(c.r)})
	if errors.Is(err, auth.ErrLoginDelayed) {
		return c.loginFailed(u.Name, err)
	}
	if err != nil {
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

// requirePage refuses a request that is not from this node's page.
func (c *call) requirePage() error {
	foreign := ofOtherOrigin(c.r) && c.claimedOrigin() == ""
	if !c.ofPage() || foreign {
		return &problem{nethttp.StatusForbidden, "not_authorised", "sessions are for pages of this node: the header " + pageHeader + " must be there"}
	}
	return nil
}

// loginFields is fields for a request that the page sends before it has a session.
func (c *call) loginFields(required ...string) *fields {
	if err := c.requirePage(); err != nil {
		return &fields{err: err}
	}
	c.release() // a slow stranger must not hold a worker slot
	c.r.Body = nethttp.MaxBytesReader(c.w, c.r.Body, maxLogin)
	return c.fields(required...)
}

func postSession(c *call) (any, error) {
	f := c.loginFields("user", "password")
	if f.err != nil {
		return nil, f.err
	}
	name, ok := f.values["user"].(string)
	password, is := f.values["password"].(string)
	if !ok || !is {
		return nil, bad("user and password: want strings")
	}
	return c.openSession(externalSession{Name: name, Password: password}, time.Now().Add(c.api.SessionLife))
}

// openSession logs in and sets the cookie. That of an internal user contains no secret.
func (c *call) openSession(s externalSession, until time.Time) (any, error) {
	if err := c.authenticate(s.credentials()); err != nil {
		return nil, err
	}
	if err := c.work(); err != nil {
		return nil, err
	}
	if err := c.requireTag(); err != nil {
		c.api.Broker.Records().Audit().Refused(c.user.Name, c.r.RemoteAddr, "HTTP", err)
		return nil, err
	}
	switch u := c.user.Stored(); {
	case c.user.External():
		s.Origin, s.Expires = c.user.Origin(), c.user.Expires
		if err := c.storeSession(s, until); err != nil {
			return nil, err
		}
	case u == nil:
		return nil, errLoginFailed // just deleted
	default:
		c.setCookie(c.cookieName(), c.api.session(u, until.Unix()), c.api.SessionLife)
	}
	return getSession(c)
}

// errNotManagement refuses users who may use AMQP only.
var errNotManagement = &problem{nethttp.StatusUnauthorized, "not_authorised", "Not management user"}

// deleteSession tells the page where to end the provider's session too, if there is one.
func deleteSession(c *call) (any, error) {
	c.endSession()
	s, _, _ := c.storedSession()
	if client := c.api.client(s.Client); client != nil {
		c.release() // a slow provider must not hold a worker slot
		return obj("url", client.LogoutURL(c.ctx(), s.Page, s.Tokens)), nil
	}
	return nil, nil
}

// getSession tells the page which kinds of operations the user may perform in each vhost.
func getSession(c *call) (any, error) {
	vhosts := []*object{}
	for v := range c.vhosts() {
		may := func(op auth.Operation) bool { return c.user.Grants.AllowsSome(op, v) }
		vhosts = append(vhosts, obj("name", v, "configure", may(auth.Configure), "write", may(auth.Write), "read", may(auth.Read)))
	}
	late := []*object{}
	for _, k := range c.lateCookies {
		late = append(late, obj("name", k.name, "value", k.value))
	}
	return obj("name", c.user.Name, "tags", c.user.Tags, "vhosts", vhosts, "cluster", c.api.Broker.ClusterName(), "node", c.ownName(),
		"version", c.api.Host.Usage().Release, "exchange_types", exchangeTypes(), "cluster_role", roleName(c.api.Admin.Standby().GetRole(), "none"),
		"cookies", late), nil
}
