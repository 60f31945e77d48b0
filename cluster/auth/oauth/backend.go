package oauth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
)

// Name is the backend's name in a chain.
const Name = "oauth2"

// Backend logs clients in by their tokens.
type Backend struct {
	opts    Options
	servers []*server
	clients []*Client
}

// server is a resource server with its defaults applied, and its keys.
type server struct {
	ResourceServer
	realm    string // see auth.Identity; empty for the first provider
	provider *provider
	own      *ownKeys
	fetched  *document[keySet] // nil if no provider publishes keys
}

// New reads the files that o names, and asks no provider yet. timeout bounds each later question.
func New(o Options, timeout time.Duration, log *slog.Logger) (*Backend, error) {
	b, all := &Backend{opts: o}, o.Others
	if len(all) == 0 || o.Audience != "" || o.hasKeys() {
		all = append([]ResourceServer{o.ResourceServer}, all...)
	}
	for _, r := range all {
		err := r.Validate()
		if err != nil {
			return nil, err
		}
		s := &server{ResourceServer: r.withDefaults()}
		if name := r.providerName(); name != all[0].providerName() {
			s.realm = digest(name)[:8]
		}
		if s.own, err = openOwnKeys(&r, log); err != nil {
			return nil, fmt.Errorf("key_files: %w", err)
		}
		if s.provider, err = newProvider(&r, timeout, o.KeyRefresh, log); err != nil {
			return nil, err
		}
		if r.fetchesKeys() {
			s.fetched = s.newKeySet()
		}
		if r.Page.ClientID != "" {
			b.clients = append(b.clients, newClient(s))
		}
		b.servers = append(b.servers, s)
	}
	return b, nil
}

// Name implements auth.Backend.
func (*Backend) Name() string { return Name }

// Claims implements auth.Claimer. It goes by the header alone, so that a damaged token does not
// reach another backend as a password.
func (*Backend) Claims(c auth.Credentials) bool {
	_, ok := parseHeader(c.Password)
	return !c.Verified && (c.Bearer || ok)
}

// Clients returns the ways to sign on to the management page, in the order of the settings.
func (b *Backend) Clients() []*Client { return b.clients }

// Login implements auth.Backend. It ignores the user name that comes with a token.
func (b *Backend) Login(ctx context.Context, c auth.Credentials) (*auth.Identity, error) {
	t, err := parseToken(c.Password)
	if err != nil {
		return nil, err
	}
	if c.Trace != nil {
		c.Trace.Addf("token with algorithm %.20q, key ID %.100q and the claims %.100q", t.Alg, t.Kid, slices.Sorted(maps.Keys(t.claims)))
	}
	s, err := b.serverOf(t)
	if err != nil {
		return nil, err
	}
	c.Trace.Addf("resource server %q", s.Audience)
	k, err := s.verify(ctx, t)
	if err != nil {
		return nil, err
	}
	c.Trace.Addf("signature verified with key %q of %s", k.KeyID, k.source)
	if err := s.checkIssuer(t.text("iss"), k.issuers...); err != nil {
		return nil, err
	}
	c.Trace.Addf("issuer %q accepted", t.text("iss"))
	id := &auth.Identity{Realm: s.realm}
	if id.Name, err = t.name(s.NameClaims, c.Trace); err != nil {
		return nil, err
	}
	if id.Expires, err = t.lifetime(time.Now(), &b.opts); err != nil {
		return nil, auth.Refused("the token of '%s' %w", id.Name, err)
	}
	if id.Tags, id.Grants, err = s.rights(t, c.Trace); err != nil {
		return nil, err
	}
	return id, nil
}

// serverOf picks the resource server by claims that are not verified yet. That is safe because the
// token must then bear the signature of that server's provider.
func (b *Backend) serverOf(t *token) (*server, error) {
	only := func(list []*server, keep func(*server) bool) []*server {
		return slices.DeleteFunc(slices.Clone(list), func(s *server) bool { return !keep(s) })
	}
	audiences := words(t.claims["aud"])
	found := only(b.servers, func(s *server) bool {
		return slices.Contains(audiences, s.Audience) || s.Preset == "entra" && slices.Contains(audiences, "api://"+s.Audience)
	})
	if len(found) == 0 {
		found = only(b.servers, func(s *server) bool { return s.AnyAudience })
	}
	if len(found) == 0 {
		var wanted []string
		for _, s := range b.servers {
			wanted = append(wanted, s.Audience)
		}
		return nil, auth.Refused("the token is for the audience %.200q, not for %q", strings.Join(audiences, " "), wanted)
	}
	if len(found) > 1 {
		found = only(found, func(s *server) bool { return s.checkIssuer(t.text("iss")) == nil })
	}
	if len(found) != 1 {
		return nil, auth.Refused("the token's audience %.200q and issuer %.200q fit %d resource servers, not one",
			strings.Join(audiences, " "), t.text("iss"), len(found))
	}
	return found[0], nil
}

// checkIssuer also accepts the names that the provider's discovery gives, if any: a node often
// reaches the provider at another address than clients do.
func (s *server) checkIssuer(issuer string, discovered ...string) error {
	wanted := s.TokenIssuers
	for _, name := range discovered {
		if name != "" && !slices.Contains(wanted, name) {
			wanted = append(slices.Clip(wanted), name)
		}
	}
	fits := func(w string) bool { return w == "*" || strings.TrimSuffix(w, "/") == strings.TrimSuffix(issuer, "/") }
	if len(wanted) > 0 && !slices.ContainsFunc(wanted, fits) {
		return auth.Refused("the issuer is %.200q, not %q (see auth.oauth2.token_issuers)", issuer, wanted)
	}
	return nil
}

// Check implements auth.Checker. It fetches all keys, and the endpoints that the page needs.
func (b *Backend) Check(ctx context.Context) error {
	var problems []error
	for _, s := range b.servers {
		_, err := s.own.load()
		if err == nil && s.fetched != nil {
			var keys keySet
			if keys, err = s.fetched.load(ctx); err == nil && len(keys) == 0 {
				err = fmt.Errorf("the provider at %s has no usable signing key", s.fetched.address)
			}
		}
		problems = append(problems, err)
	}
	if err := errors.Join(problems...); err != nil {
		return err // the page's endpoints would repeat it
	}
	for _, c := range b.clients {
		_, err := c.endpoints.load(ctx)
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

// Close ends the fetches in flight and waits for them.
func (b *Backend) Close() error {
	for _, s := range b.servers {
		s.provider.close()
	}
	return nil
}
