package oauth

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Options configure a Backend. docs/reference/configuration.md describes each setting under auth.oauth2.
type Options struct {
	// ResourceServer is the first one. It may be left empty if there are Others.
	ResourceServer
	// Others inherit nothing from the first.
	Others []ResourceServer

	RequireExpiry bool
	Leeway        time.Duration // by which nbf may lie ahead
	KeyRefresh    time.Duration // age at which fetched keys are fetched again
}

// ResourceServer is an audience, the provider that issues its tokens, and how these are read.
type ResourceServer struct {
	Audience     string   `yaml:"audience"`
	AnyAudience  bool     `yaml:"any_audience,omitempty"`
	Issuer       string   `yaml:"issuer,omitempty"`
	TokenIssuers []string `yaml:"token_issuers,omitempty"`
	Preset       string   `yaml:"preset,omitempty"`

	DiscoveryURL string   `yaml:"discovery_url,omitempty"`
	JWKSURL      string   `yaml:"jwks_url,omitempty"`
	KeyFiles     []string `yaml:"key_files,omitempty"` // each FILE or KID=FILE
	Keys         []Key    `yaml:"keys,omitempty"`
	DefaultKey   string   `yaml:"default_key,omitempty"`
	Algorithms   []string `yaml:"algorithms,omitempty"` // all if empty
	CA           string   `yaml:"ca,omitempty"`
	Insecure     bool     `yaml:"insecure,omitempty"`

	ScopePrefix string   `yaml:"scope_prefix,omitempty"` // "" for Audience and a dot, or NoPrefix
	ScopeClaims []string `yaml:"scope_claims,omitempty"`
	NameClaims  []string `yaml:"name_claims,omitempty"`
	Aliases     []Alias  `yaml:"aliases,omitempty"`
	DetailsType string   `yaml:"details_type,omitempty"`

	Page Page `yaml:"page,omitempty"`
}

// Key is a signing key that stands in the settings.
type Key struct {
	ID   string `yaml:"id,omitempty"`
	Text string `yaml:"text"` // as in a key file
}

// Validate reports a key that cannot be used.
func (k *Key) Validate() error {
	_, _, err := parseKeys([]byte(k.Text), k.ID, fmt.Sprintf("the text of key %q", k.ID))
	return err
}

// NoPrefix as ScopePrefix says that scopes have none.
const NoPrefix = "none"

// Alias gives scopes to the tokens that have a certain scope or role.
type Alias struct {
	Alias  string   `yaml:"alias"`
	Scopes []string `yaml:"scopes"`
}

// Page is the management page as a client of the provider. It is unused without a ClientID.
type Page struct {
	ClientID            string   `yaml:"client_id,omitempty"`
	ClientSecret        string   `yaml:"client_secret,omitempty"`
	Label               string   `yaml:"label,omitempty"`
	Scopes              []string `yaml:"scopes,omitempty"`
	AuthorizationParams []string `yaml:"authorization_params,omitempty"` // each NAME=VALUE
	TokenParams         []string `yaml:"token_params,omitempty"`
	DiscoveryURL        string   `yaml:"discovery_url,omitempty"`
	AuthorizationURL    string   `yaml:"authorization_url,omitempty"`
	TokenURL            string   `yaml:"token_url,omitempty"`
	LogoutURL           string   `yaml:"logout_url,omitempty"`
	RabbitMQClient      bool     `yaml:"rabbitmq_client,omitempty"`
}

// Algorithms are the signature algorithms that can be allowed. Each works only with its type of
// key, so a public key never serves as an HMAC secret.
var Algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256", "HS384", "HS512"}

// Presets are the values of ResourceServer.Preset.
var Presets = []string{"none", "keycloak", "entra"}

// DiscoveryPath is where an issuer serves its metadata (OpenID Connect Discovery, section 4).
const DiscoveryPath = "/.well-known/openid-configuration"

// Validate reports a missing field.
func (a *Alias) Validate() error {
	if a.Alias == "" || len(a.Scopes) == 0 {
		return errors.New("each alias needs the fields alias and scopes")
	}
	return nil
}

// Validate reports a setting that is missing or malformed. It reads no file.
func (r *ResourceServer) Validate() error {
	p := &r.Page
	switch {
	case r.Audience == "":
		return errors.New("audience is not set: name the value that tokens for this broker have in aud")
	case !r.hasKeys():
		return errors.New("there are no keys: set issuer, jwks_url, keys or key_files")
	case r.Preset != "" && !slices.Contains(Presets, r.Preset):
		return fmt.Errorf("preset %q is none of %s", r.Preset, strings.Join(Presets, ", "))
	case p.ClientID != "" && cmp.Or(p.DiscoveryURL, r.discoveryURL()) == "" && (p.AuthorizationURL == "" || p.TokenURL == ""):
		return errors.New("page.client_id needs issuer, or page.authorization_url and page.token_url")
	}
	for _, a := range r.Algorithms {
		if !slices.Contains(Algorithms, a) {
			return fmt.Errorf("algorithm %q is none of %s", a, strings.Join(Algorithms, ", "))
		}
	}
	for _, k := range r.Keys {
		if err := k.Validate(); err != nil {
			return err
		}
	}
	for _, a := range r.Aliases {
		if err := a.Validate(); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(slices.Concat(p.AuthorizationParams, p.TokenParams), func(s string) bool { return strings.Index(s, "=") < 1 }) {
		return errors.New("each of page.authorization_params and page.token_params must be NAME=VALUE")
	}
	return cmp.Or(r.checkURL("issuer", r.Issuer), r.checkURL("discovery_url", r.DiscoveryURL), r.checkURL("jwks_url", r.JWKSURL),
		r.checkURL("page.discovery_url", p.DiscoveryURL), r.checkURL("page.authorization_url", p.AuthorizationURL),
		r.checkURL("page.token_url", p.TokenURL), r.checkURL("page.logout_url", p.LogoutURL))
}

// checkURL refuses an address that keys or tokens must not travel by. An empty one passes.
func (r *ResourceServer) checkURL(name, address string) error {
	switch u, err := url.Parse(address); {
	case address == "":
	case err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
		return fmt.Errorf("%s is not a URL of the form https://HOST/PATH", name)
	case u.Scheme == "http" && !r.Insecure && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback():
		return fmt.Errorf("%s %.200q is not encrypted: use https, or set insecure if the network is private", name, address)
	}
	return nil
}

// providerName is equal for resource servers whose users come from the same provider.
func (r *ResourceServer) providerName() string {
	sources := fmt.Sprint(r.DiscoveryURL, r.TokenIssuers, r.JWKSURL, r.KeyFiles)
	for _, k := range r.Keys {
		sources += k.Text
	}
	return cmp.Or(strings.TrimSuffix(r.Issuer, "/"), sources)
}

func (r *ResourceServer) hasKeys() bool { return r.fetchesKeys() || len(r.KeyFiles)+len(r.Keys) > 0 }

func (r *ResourceServer) fetchesKeys() bool { return r.JWKSURL != "" || r.discoveryURL() != "" }

func (r *ResourceServer) discoveryURL() string {
	if r.DiscoveryURL != "" || r.Issuer == "" {
		return r.DiscoveryURL
	}
	return strings.TrimSuffix(r.Issuer, "/") + DiscoveryPath
}

var entraIssuer = regexp.MustCompile(`^https://login\.microsoftonline\.com/([0-9a-f-]{36})/v2\.0/?$`)

// applicationID matches the ID of an application at Entra ID.
var applicationID = regexp.MustCompile(`^[0-9a-fA-F-]{36}$`)

// withDefaults applies the preset and the defaults. ScopePrefix is then the literal prefix, and
// TokenIssuers includes Issuer.
func (r ResourceServer) withDefaults() ResourceServer {
	var scopes, names, issuers []string
	switch r.Preset {
	case "keycloak":
		scopes, names = []string{"realm_access.roles", "resource_access." + r.Audience + ".roles"}, []string{"preferred_username"}
	case "entra":
		scopes, names = []string{"roles"}, []string{"preferred_username", "upn"}
	}
	r.ScopeClaims = slices.Concat([]string{"scope", "authorization.permissions.scopes"}, scopes, r.ScopeClaims)
	r.NameClaims = slices.Concat(r.NameClaims, names, []string{"sub", "client_id"})
	if r.Issuer != "" {
		issuers = append(issuers, r.Issuer)
	}
	// Entra ID issues version 1 tokens by default, which name the same tenant at another host.
	if m := entraIssuer.FindStringSubmatch(r.Issuer); m != nil {
		issuers = append(issuers, "https://sts.windows.net/"+m[1]+"/")
	}
	r.TokenIssuers = append(issuers, r.TokenIssuers...)
	if r.ScopePrefix = cmp.Or(r.ScopePrefix, r.Audience+"."); r.ScopePrefix == NoPrefix {
		r.ScopePrefix = ""
	}
	if len(r.Algorithms) == 0 {
		r.Algorithms = Algorithms
	}
	return r
}
