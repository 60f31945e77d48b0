package oauth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/cluster/auth"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type claims = testtoken.Claims

const (
	timeout = 30 * time.Second
	refresh = 5 * time.Minute
)

var (
	must          = testmust.Succeed
	first, second = testtoken.First, testtoken.Second
)

// open gives each server the audience rabbitmq and the key first, unless it has its own.
func open(t testing.TB, servers ...ResourceServer) *Backend {
	t.Helper()
	for i := range servers {
		if servers[i].Audience == "" {
			servers[i].Audience = "rabbitmq"
		}
		if !servers[i].fetchesKeys() && servers[i].KeyFiles == nil {
			servers[i].KeyFiles = []string{"first=" + first.File(t)}
		}
	}
	b, err := New(Options{Others: servers, RequireExpiry: true, Leeway: time.Minute, KeyRefresh: refresh}, timeout, slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	return b
}

func login(b *Backend, token string) (*auth.Identity, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return b.Login(ctx, auth.Credentials{Password: token})
}

// expect checks the outcome of a login. kind is nil for success.
func expect(t *testing.T, b *Backend, token string, kind error, cause string) {
	t.Helper()
	_, err := login(b, token)
	if !errors.Is(err, kind) || err != nil && !strings.Contains(err.Error(), cause) {
		t.Errorf("got %v, want %v with %q", err, kind, cause)
	}
	for part := range strings.SplitSeq(token, ".") {
		if err != nil && len(part) > 8 && strings.Contains(err.Error(), part) {
			t.Errorf("the error quotes the token: %v", err)
		}
	}
}

func hs256(kid string, secret []byte) string {
	return testtoken.Build(claims{"alg": "HS256", "kid": kid}, nil, func(input []byte) []byte {
		mac := hmac.New(sha256.New, secret)
		mac.Write(input)
		return mac.Sum(nil)
	})
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	b, now := open(t, ResourceServer{}), time.Now()
	var many []string
	for i := range maxScopes + 1 {
		many = append(many, fmt.Sprint("rabbitmq.read:*/", i))
	}
	for cause, token := range map[string]string{
		"of 'ann' expired at":          first.Token(claims{"exp": now}),
		"expired at 1970":              first.Token(claims{"exp": time.Time{}}),
		"no claim exp":                 first.Token(claims{"exp": nil}),
		"exp that is not a number":     first.Token(claims{"exp": "9999999999"}),
		"nbf that is not a number":     first.Token(claims{"nbf": true}),
		"not valid before 2200":        first.Token(claims{"nbf": 1e300}),
		`audience "a b"`:               first.Token(claims{"aud": []string{"a", "b"}}),
		`audience ""`:                  first.Token(claims{"aud": nil}),
		"control characters":           first.Token(claims{"sub": "a\x00b"}),
		"at most 65536":                first.Token(claims{"x": strings.Repeat("x", maxToken)}),
		"at most 2048":                 first.Token(claims{"scope": strings.Join(many, " ")}),
		`unknown key (ID "second"`:     second.Token(nil),
		"RS256 does not fit":           testtoken.Build(claims{"alg": "RS256", "kid": "first"}, nil, second.Sign),
		"HS256 does not fit":           hs256("first", first.PEM()),
		"not signed":                   testtoken.Build(claims{"alg": "nOne"}, nil, first.Sign),
		`algorithm "RS1"`:              testtoken.Build(claims{"alg": "RS1"}, nil, first.Sign),
		"signature is malformed":       first.Token(nil) + "!",
		"damaged, opaque or encrypted": first.Token(nil)[:80],
	} {
		expect(t, b, token, auth.ErrLoginRefused, cause)
		if !b.Claims(auth.Credentials{Password: token}) {
			t.Errorf("%s: the token would reach other backends", cause)
		}
	}
	expect(t, open(t, ResourceServer{Algorithms: []string{"ES256"}}), first.Token(nil), auth.ErrLoginRefused, "none of ES256")
	expect(t, b, first.Token(claims{"nbf": now.Add(50 * time.Second), "exp": 1e300})+"\n", nil, "")
	b.opts.RequireExpiry = false
	expect(t, b, first.Token(claims{"exp": nil}), nil, "")
	if b.Claims(auth.Credentials{Password: "e30.my.password"}) {
		t.Error("a password with dots is taken for a token")
	}
}

func TestResourceServers(t *testing.T) {
	t.Parallel()
	other := []string{second.File(t)}
	b := open(t, ResourceServer{TokenIssuers: []string{"one"}}, ResourceServer{TokenIssuers: []string{"two"}, KeyFiles: other},
		ResourceServer{Audience: "dev", TokenIssuers: []string{"two"}, KeyFiles: other})
	expect(t, b, first.Token(claims{"iss": "one", "aud": "account rabbitmq"}), nil, "")
	expect(t, b, second.Token(claims{"iss": "two"}), nil, "")
	expect(t, b, second.Token(claims{"iss": "two", "aud": "dev"}), nil, "")
	expect(t, b, second.Token(claims{"iss": "one"}), auth.ErrLoginRefused, "unknown key")
	expect(t, b, second.Token(claims{"iss": "one", "aud": "dev"}), auth.ErrLoginRefused, `the issuer is "one"`)
	expect(t, b, second.Token(claims{"iss": "two", "aud": "dev rabbitmq"}), auth.ErrLoginRefused, "fit 2 resource servers")
	key := func(token string) string {
		id, err := login(b, token)
		must(t, err)
		return id.Key()
	}
	if two := key(second.Token(claims{"iss": "two"})); two == key(first.Token(claims{"iss": "one"})) || two != key(second.Token(claims{"iss": "two", "aud": "dev"})) {
		t.Error("namesakes must be one user exactly if they have one provider")
	}
	expect(t, open(t, ResourceServer{AnyAudience: true}), first.Token(claims{"aud": nil}), nil, "")
	const tenant = "0a0a0a0a-1111-2222-3333-444444444444"
	entra := server{ResourceServer: ResourceServer{Issuer: "https://login.microsoftonline.com/" + tenant + "/v2.0"}.withDefaults()}
	if entra.checkIssuer("https://sts.windows.net/"+tenant+"/", "") != nil || entra.checkIssuer("https://sts.windows.net/other/", "") == nil {
		t.Errorf("Entra ID has the issuers %q", entra.TokenIssuers)
	}
}

func TestClaims(t *testing.T) {
	t.Parallel()
	roles := func(list ...string) claims { return claims{"roles": list} }
	for want, c := range map[string]struct {
		server ResourceServer
		claims claims
	}{
		"kim [a b c] []": {ResourceServer{Preset: "keycloak"}, claims{"preferred_username": "kim", "realm_access": roles("rabbitmq.tag:a"),
			"resource_access": claims{"rabbitmq": roles("rabbitmq.tag:b"), "account": roles("rabbitmq.tag:no")},
			"authorization":   claims{"permissions": []claims{{"scopes": []string{"rabbitmq.tag:c"}}}}}},
		"e@x [a] []": {ResourceServer{Preset: "entra", Aliases: []Alias{{"Queue Admins", []string{"rabbitmq.tag:a", "next"}}, {"next", []string{"rabbitmq.tag:no"}}}},
			claims{"aud": "api://rabbitmq", "upn": "e@x", "roles": []string{"Queue Admins"}, "scp": "rabbitmq.tag:no"}},
		"app [a] []": {ResourceServer{ScopePrefix: NoPrefix, ScopeClaims: []string{"https://example.com/app.roles"}},
			claims{"sub": nil, "client_id": "app", "https://example.com/app": roles("tag:a")}},
		"unknown [a] []": {ResourceServer{ScopeClaims: []string{"by"}}, claims{"sub": 7, "by": claims{"rabbitmq": "tag:a", "other": "tag:no"}}},
		`* [] [vhost "/": read "%2A-{vhost}*", no topics]`: {ResourceServer{}, claims{"sub": "*", "empty": "",
			"scope": "rabbitmq.read:%2f/{sub}-{vhost}* rabbitmq.read:*/{empty}* rabbitmq.read:*/{sub rabbitmq.read:*/%x rabbitmq.read:* read:*/*"}},
		`ann [monitoring] [vhost "v": read "q*", topics "*"]`: {ResourceServer{DetailsType: "mq"}, claims{"authorization_details": []claims{
			{"type": "mq", "actions": []string{"read", "monitoring", "fly"}, "locations": "cluster:rab*/vhost:v/queue:q*"},
			{"type": "mq", "actions": "administrator", "locations": []string{"cluster:other", "vhost:v", "cluster:*/queue:a/exchange:b"}},
			{"type": "other", "actions": "write", "locations": "cluster:*"}}}},
	} {
		id, err := login(open(t, c.server), first.Token(c.claims))
		must(t, err)
		if got := fmt.Sprint(id.Name, " ", id.Tags, id.Grants.(auth.Describer).Describe()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTrace(t *testing.T) {
	t.Parallel()
	c := auth.Credentials{Trace: &auth.Trace{}, Password: first.Token(claims{"scope": "openid rabbitmq.read:*/* rabbitmq.write:*",
		"realm_access": claims{"roles": []string{"rabbitmq.tag:management", "other"}}})}
	_, err := open(t, ResourceServer{}).Login(t.Context(), c)
	must(t, err)
	for _, want := range []string{`verified with key "first"`, `"ann" from the claim sub`, `"openid" ignored`, `"rabbitmq.read:*/*" used`,
		`"rabbitmq.write:*" ignored: want`, `realm_access.roles is not read, but has ["rabbitmq.tag:management"]`} {
		if !slices.ContainsFunc(c.Trace.Steps, func(s auth.Step) bool { return strings.Contains(s.Text, want) }) {
			t.Errorf("no step with %s in %v", want, c.Trace.Steps)
		}
	}
}

func TestMatch(t *testing.T) {
	t.Parallel()
	names := []string{"", "a", "ab", "ba", "aba", "a b", "*", "v"}
	for text, want := range map[string][]string{
		"*": names, "": {""}, "a": {"a"}, "a*": {"a", "ab", "aba", "a b"}, "*a": {"a", "ba"}, "a*a": {"aba"},
		"*b*": {"ab", "ba", "aba", "a b"}, "a**b": {"ab", "a b"}, "a+b": {"a b"}, "%2a": {"*"}, "{vhost}": {"v"},
	} {
		p, err := parseTemplate(text, &token{})
		must(t, err)
		if got := slices.DeleteFunc(slices.Clone(names), func(s string) bool { return !match(p.in("v"), s) }); !slices.Equal(got, want) {
			t.Errorf("%q matches %q, want %q", text, got, want)
		}
	}
}

// TestChecksDoNotAllocate is not parallel, because allocations are counted for the whole process.
func TestChecksDoNotAllocate(t *testing.T) {
	long := strings.Repeat("k", 100)
	id, err := login(open(t, ResourceServer{}), first.Token(claims{"scope": "rabbitmq.read:*/* rabbitmq.write:*/x-{vhost}/*.{sub}." + long}))
	must(t, err)
	x, key := auth.Resource{Name: "x-v", VHost: "v"}, []byte("eu.ann."+long)
	if n := testing.AllocsPerRun(100, func() {
		if !id.Allows(auth.Write, x) || !id.Grants.AllowsTopic(auth.Write, x, key) || id.Grants.AllowsTopic(auth.Read, x, nil) {
			t.Fatal("wrong verdict")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if x.VHost = "w"; id.Allows(auth.Write, x) {
		t.Error("the rights of one vhost hold in another")
	}
}

func TestValidate(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]ResourceServer{
		"audience is not set": {Issuer: "https://id.invalid"},
		"no keys":             {Audience: "a"},
		"not encrypted":       {Audience: "a", Issuer: "http://id.invalid"},
		"jwks_url is not":     {Audience: "a", JWKSURL: "https://u:p@id.invalid"},
		`algorithm "none"`:    {Audience: "a", KeyFiles: []string{"k"}, Algorithms: []string{"none"}},
		"client_id needs":     {Audience: "a", KeyFiles: []string{"k"}, Page: Page{ClientID: "c"}},
	} {
		if err := r.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAllTopics(t *testing.T) {
	t.Parallel()
	b := open(t, ResourceServer{})
	for _, scope := range []string{"write:*/x/*", "write:*/x", "write:*/x/", "write:*/x/a*", "write:*/x/%2A", "write:*/y/*", "write:v/x/*", "read:*/x/*"} {
		id, err := login(b, first.Token(claims{"scope": "rabbitmq." + scope}))
		must(t, err)
		if all := id.AllowsAllTopics(auth.Write, auth.Resource{Name: "x", VHost: "/"}); all != (scope == "write:*/x/*") {
			t.Errorf("%s allows all topics: %v", scope, all)
		}
	}
}

func TestFewLoginsWaitForAFailingProvider(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &document[keySet]{provider: open(t, ResourceServer{}).servers[0].provider,
			load: func(context.Context) (keySet, error) { return nil, silent("nowhere") }}
		failed := make(chan error, 100)
		for range cap(failed) {
			go func() {
				_, err := d.newer(t.Context(), time.Time{})
				failed <- err
			}()
			synctest.Wait()
		}
		if waiting := cap(failed) - len(failed); waiting != 16 {
			t.Errorf("%d logins wait", waiting)
		}
	})
}
