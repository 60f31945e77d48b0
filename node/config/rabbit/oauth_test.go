package rabbit

import (
	"log/slog"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/oauth"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

const withOAuth = `auth_backends.1 = rabbit_auth_backend_oauth2
	auth_oauth2.resource_server_id = mq
	auth_oauth2.issuer = https://one.invalid
	management.oauth_enabled = true
	management.oauth_client_id = page
`

func TestOAuthSettings(t *testing.T) {
	t.Parallel()
	tr, err := Read(conf(withOAuth + `auth_oauth2.discovery_endpoint_params.appid = 7
		auth_oauth2.https.cacertfile = /ca
		auth_oauth2.algorithms.1 = RS256
		auth_oauth2.additional_scopes_key = roles a.b
		auth_oauth2.scope_aliases.Admin = mq.tag:administrator mq.read:*/*
		auth_oauth2.oauth_providers.two.signing_keys.K = /k
		auth_oauth2.oauth_providers.two.https.verify = verify_none
		auth_oauth2.resource_servers.1.id = dev
		auth_oauth2.resource_servers.1.oauth_provider_id = two
		auth_oauth2.resource_servers.1.scope_prefix = ''
		auth_oauth2.resource_servers.1.scope_aliases.1.alias = api://Dev.All
		auth_oauth2.resource_servers.1.scope_aliases.1.scope = read:*/*
		management.oauth_scopes = openid mq.tag:management
		management.oauth_authorization_endpoint_params.audience = mq
		management.oauth_resource_servers.mq.label = Production
		management.oauth_resource_servers.x.id = dev
		management.oauth_resource_servers.x.disabled = true`).host(t))
	must(t, err)
	c, err := tr.Presets.Config()
	must(t, err)
	want := []oauth.ResourceServer{{
		Audience: "mq", Issuer: "https://one.invalid", DiscoveryURL: "https://one.invalid/.well-known/openid-configuration?appid=7",
		Preset: "none", CA: "/ca", Algorithms: []string{"RS256"}, ScopeClaims: []string{"roles", "a.b"},
		Aliases: []oauth.Alias{{Alias: "Admin", Scopes: []string{"mq.tag:administrator", "mq.read:*/*"}}},
		Page: oauth.Page{ClientID: "page", Label: "Production", Scopes: []string{"openid", "mq.tag:management"},
			AuthorizationParams: []string{"audience=mq"}, RabbitMQClient: true},
	}, {
		Audience: "dev", KeyFiles: []string{"K=/k"}, Insecure: true, ScopePrefix: oauth.NoPrefix, ScopeClaims: []string{"roles", "a.b"},
		Aliases: []oauth.Alias{{Alias: "api://Dev.All", Scopes: []string{"read:*/*"}}},
	}}
	if got := append([]oauth.ResourceServer{c.OAuth2.ResourceServer}, c.OAuth2.Others...); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if c.OAuth2.HTTPPasswords != "hide" || len(tr.Notes) > 0 {
		t.Errorf("http_passwords %s, notes %v", c.OAuth2.HTTPPasswords, tr.Notes)
	}
}

func TestOAuthSettingsRefusedByName(t *testing.T) {
	t.Parallel()
	for key, value := range map[string]string{
		"auth_oauth2.https.crl_check": "peer", "auth_oauth2.default_oauth_provider": "missing", "auth_oauth2.verify_audience": "true",
		"management.oauth_initiated_logon_type": "idp_initiated", "management.oauth_response_type": "token",
		"management.oauth_client_secret": "encrypted:x", "management.oauth_future": "1",
	} {
		if _, err := conf(withOAuth + key + " = " + value).settings(t); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestOAuthInAdvancedConfig(t *testing.T) {
	t.Parallel()
	key := testtoken.First
	quoted := strconv.Quote(string(key.PEM()))
	for _, form := range []string{
		`{pem, <<"` + strings.ReplaceAll(string(key.PEM()), "\n", "\n    ") + `">>}`,
		`{pem, <<` + strings.ReplaceAll(quoted, `\n`, `\n" "`) + `>>}`,
		`{pem_file, "` + key.File(t) + `"}`,
		`{map, #{<<"kty">> => <<"RSA">>, <<"alg">> => <<"RS256">>, <<"value">> => <<` + quoted + `>>}}`,
		`{json, ` + strconv.Quote(`{"kty": "RSA", "value": `+quoted+`}`) + `}`,
	} {
		tr, err := Read(advanced(`[{rabbit, [{auth_backends, [rabbit_auth_backend_oauth2]}]}, {rabbitmq_auth_backend_oauth2, [
			{resource_server_id, <<"rabbitmq">>}, {extra_scopes_source, <<"roles">>}, {preferred_username_claims, [<<"mail">>]},
			{scope_aliases, #{<<"api://Ops.All">> => [<<"rabbitmq.tag:monitoring">>, <<"rabbitmq.read:*/*">>]}},
			{key_config, [{default_key, <<"first">>}, {peer_verification, verify_peer}, {signing_keys, #{<<"first">> => ` + form + `}}]}]}].`).host(t))
		must(t, err)
		c, err := tr.Presets.Config()
		must(t, err)
		b, err := oauth.New(c.OAuth2.Options, time.Second, slog.Default())
		must(t, err)
		id, err := b.Login(t.Context(), auth.Credentials{Password: key.Token(testtoken.Claims{"mail": "a@b", "roles": "api://Ops.All"})})
		if must(t, b.Close()); err != nil || id.Name != "a@b" || len(id.Tags) != 1 || !id.AllowsVHost("/") {
			t.Errorf("%s: got %+v, %v", form, id, err)
		}
	}
}
