package api

import (
	"errors"
	"fmt"
	nethttp "net/http"
	"net/url"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
)

// attemptLife is the time that a user has at the provider.
const attemptLife = 15 * time.Minute

// signOn says where a session's tokens come from.
type signOn struct {
	Client string // see oauth.Client.ID
	Page   string // URL of the page in the browser, which a node behind a proxy cannot know
}

// attempt is sealed in a cookie while the browser is at the provider.
type attempt struct {
	signOn
	oauth.Attempt
}

func (c *call) attemptCookie() string { return c.cookieName() + "_attempt" }

func (a *API) clients() []*oauth.Client {
	if b, ok := a.Broker.Backends().Backend(oauth.Name).(*oauth.Backend); ok {
		return b.Clients()
	}
	return nil
}

// client returns nil for an unknown ID.
func (a *API) client(id string) *oauth.Client {
	for _, client := range a.clients() {
		if client.ID() == id {
			return client
		}
	}
	return nil
}

func listSignOns(c *call) (any, error) {
	providers := []*object{}
	for _, client := range c.api.clients() {
		providers = append(providers, obj("id", client.ID(), "label", client.Label()))
	}
	return obj("providers", providers, "passwords", !c.api.HidePasswords || len(providers) == 0), nil
}

func beginSignOn(c *call) (any, error) {
	f := c.loginFields("provider", "page")
	a := attempt{signOn: signOn{f.text("provider"), f.text("page")}}
	if f.err != nil {
		return nil, f.err
	}
	client := c.api.client(a.Client)
	if client == nil {
		return nil, bad("provider: this node has no such provider")
	}
	if u, err := url.Parse(a.Page); err != nil || u.Host == "" || !strings.HasSuffix(a.Page, "/") {
		return nil, bad("page: want a URL that ends in a slash")
	}
	address, begun, err := client.Begin(c.ctx(), a.Page)
	if err != nil {
		return nil, c.refuseLogin("", err)
	}
	a.Attempt = begun
	return obj("url", address), c.seal(c.attemptCookie(), a, time.Now().Add(attemptLife))
}

var errNoAttempt = &problem{nethttp.StatusUnauthorized, "not_authorized",
	"The sign-on took too long, or began in another browser, or at a node with another cluster.secret. Try again."}

func finishSignOn(c *call) (any, error) {
	f := c.loginFields("query")
	answer, _ := url.ParseQuery(f.text("query")) // Finish notices what is missing
	if f.err != nil {
		return nil, f.err
	}
	var a attempt
	_, ok := c.unseal(c.attemptCookie(), &a)
	client := c.api.client(a.Client)
	if !ok || client == nil {
		return nil, errNoAttempt
	}
	c.setCookie(c.attemptCookie(), "", 0)
	tokens, err := client.Finish(c.ctx(), a.Page, a.Attempt, answer)
	if err != nil {
		return nil, c.refuseLogin("", err)
	}
	s := externalSession{signOn: a.signOn, Tokens: tokens}
	session, err := c.openSession(s, time.Now().Add(c.api.SessionLife))
	if err == errNotManagement {
		// Only this node has seen the token, so an operator could not have it explained.
		given := s.credentials()
		given.Trace = new(auth.Trace)
		_, _ = c.api.Broker.Backends().Login(c.ctx(), given) // the steps include a failure
		c.api.log.Warn("single sign-on gives no management tag", "user", c.user.Name, "steps", fmt.Sprintf("%.8000s", fmt.Sprint(given.Trace.Steps)))
	}
	return session, err
}

// renewSession replaces a token that no longer works. The page asks for this, one request at a
// time. If any request renewed, two nodes could spend one refresh token, which revokes the grant.
func renewSession(c *call) (any, error) {
	s, until, ok := c.storedSession()
	client := c.api.client(s.Client)
	if !ok || client == nil || s.Refresh == "" {
		return nil, errNoLogin
	}
	c.release() // a slow provider must not hold a worker slot
	err := c.resumeExternal(s)
	if err != errNoLogin {
		return nil, err // nil if another tab has renewed it
	}
	if s.Tokens, err = client.Renew(c.ctx(), s.Page, s.Tokens); err != nil {
		if errors.Is(err, auth.ErrLoginRefused) {
			c.endSession()
		}
		return nil, c.refuseLogin("", err)
	}
	return c.openSession(s, until)
}
