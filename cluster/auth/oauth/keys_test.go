package oauth

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

// inMemory reaches a provider without a socket, so that the sleeps below take no real time.
type inMemory struct {
	*testtoken.Provider
	down, hung atomic.Bool
	requests   atomic.Int64
}

func (p *inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	p.requests.Add(1)
	switch {
	case p.down.Load():
		return nil, io.ErrUnexpectedEOF
	case p.hung.Load():
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	p.Mux.ServeHTTP(w, r)
	return w.Result(), nil
}

func withFakeClock(t *testing.T, test func(*testing.T, *Backend, *inMemory)) {
	t.Parallel()
	p := &inMemory{Provider: testtoken.Start(t)}
	synctest.Test(t, func(t *testing.T) {
		b := open(t, ResourceServer{Issuer: p.URL})
		b.servers[0].provider.http.Transport = p
		test(t, b, p)
	})
}

func TestRotation(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Backend, p *inMemory) {
		old := p.Token(nil)
		expect(t, b, old, nil, "")
		p.Rotate()
		expect(t, b, p.Token(nil), nil, "")
		expect(t, b, old, auth.ErrLoginRefused, "unknown key")
	})
}

func TestWithdrawnKey(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Backend, p *inMemory) {
		old := p.Token(nil)
		expect(t, b, old, nil, "")
		p.Rotate()
		time.Sleep(refresh) // on the fake clock
		expect(t, b, old, auth.ErrLoginRefused, "unknown key")
	})
}

func TestUnknownKeysAreFetchedAtABoundedRate(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Backend, p *inMemory) {
		var logins sync.WaitGroup
		for i := range 300 {
			token := testtoken.Build(claims{"alg": "RS256", "kid": fmt.Sprint(i), "jku": p.URL + "/keys"}, nil, func(b []byte) []byte { return b })
			logins.Go(func() { expect(t, b, token, auth.ErrLoginRefused, "unknown key") })
			time.Sleep(fetchGap / 100) // on the fake clock
		}
		logins.Wait()
		if n := p.requests.Load(); n > 2*4 {
			t.Errorf("%d requests in 3 seconds", n)
		}
	})
}

func TestOutage(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Backend, p *inMemory) {
		within := func(limit time.Duration, token string, kind error, cause string) {
			t.Helper()
			begin := time.Now()
			if expect(t, b, token, kind, cause); time.Since(begin) > limit {
				t.Errorf("the login took %v, want at most %v", time.Since(begin), limit)
			}
		}
		known := p.Token(nil)
		p.down.Store(true)
		within(0, known, auth.ErrLoginDelayed, "cannot be reached")
		p.down.Store(false)
		within(fetchGap, known, nil, "")
		p.hung.Store(true)
		p.Rotate()
		time.Sleep(refresh) // on the fake clock
		within(time.Second, known, nil, "")
		within(timeout, p.Token(nil), auth.ErrLoginDelayed, "has not answered in time")
		within(0, known, nil, "")
		p.hung.Store(false)
		within(fetchGap, p.Token(nil), nil, "")
	})
}

func TestManyLoginsShareOneFetch(t *testing.T) {
	t.Parallel()
	p := testtoken.Start(t)
	b, token := open(t, ResourceServer{Issuer: p.URL}), p.Token(nil)
	var logins sync.WaitGroup
	for range 5000 {
		logins.Go(func() { expect(t, b, token, nil, "") })
	}
	if logins.Wait(); p.Requests() != 2 {
		t.Errorf("%d requests, want discovery and keys", p.Requests())
	}
}

var secret = []byte(strings.Repeat("s", minSecretBytes))

func TestCheck(t *testing.T) {
	t.Parallel()
	p := testtoken.Start(t)
	p.Mux.Handle("/moved", http.RedirectHandler("/keys", http.StatusFound))
	p.Mux.HandleFunc("/secret", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: secret}}})
	})
	secure := httptest.NewUnstartedServer(p.Mux)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	for want, r := range map[string]ResourceServer{
		"status 302":             {JWKSURL: p.URL + "/moved"},
		"status 404":             {Issuer: p.URL + "/realm"},
		"no usable signing key":  {JWKSURL: p.URL + "/secret"},
		"with a key set":         {JWKSURL: p.URL + DiscoveryPath},
		"jwks_uri is not a URL":  {DiscoveryURL: p.URL + "/keys"},
		"authorization_endpoint": {Issuer: p.URL, Page: Page{ClientID: "c", DiscoveryURL: p.URL + "/keys"}},
		"certificate":            {Issuer: secure.URL},
	} {
		if err := open(t, r).Check(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	ca := filepath.Join(t.TempDir(), "ca")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600))
	b := open(t, ResourceServer{Issuer: secure.URL, CA: ca, KeyFiles: []string{"certificate=" + ca}})
	must(t, b.Check(t.Context()))
	expect(t, b, p.Token(nil), nil, "") // with the issuer that discovery names
	expect(t, b, p.Token(claims{"iss": nil}), auth.ErrLoginRefused, `the issuer is ""`)
}

func TestKeyFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		file := first.File(t)
		b := open(t, ResourceServer{KeyFiles: []string{file}})
		replace := func(text []byte) {
			must(t, os.WriteFile(file, text, 0o600))
			time.Sleep(fetchGap) // on the fake clock
		}
		replace([]byte(`{"kty": "oct", "k": "c2hvcnQ"}`))
		expect(t, b, hs256("", []byte("short")), auth.ErrLoginRefused, "unknown key")
		expect(t, b, first.Token(nil), nil, "")

		curve, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		must(t, err)
		edwards := ed25519.NewKeyFromSeed(secret)
		set, err := json.Marshal(claims{"keys": []any{claims{"kty": "future"},
			jose.JSONWebKey{Key: curve.Public(), KeyID: "a"}, jose.JSONWebKey{Key: edwards.Public(), KeyID: "b"}, jose.JSONWebKey{Key: secret}}})
		must(t, err)
		replace(set)
		expect(t, b, first.Token(nil), auth.ErrLoginRefused, "unknown key")
		for algorithm, private := range map[jose.SignatureAlgorithm]any{jose.ES256: curve, jose.EdDSA: edwards, jose.HS256: secret} {
			signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: private}, nil)
			must(t, err)
			signed, err := signer.Sign([]byte(`{"aud": "rabbitmq", "exp": 5e9}`))
			must(t, err)
			token, err := signed.CompactSerialize()
			must(t, err)
			expect(t, b, token, nil, "")
		}
	})
}
