// Package testtoken is an OpenID Connect provider for tests. It signs tokens with any claims, and
// serves discovery and its keys on a loopback port. It shares no code with the broker's verifier.
package testtoken

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Claims are the payload or the header of a token. A time.Time becomes a numeric date, and nil
// removes a default.
type Claims map[string]any

// Key is an RS256 signing key.
type Key struct {
	ID      string
	private func() *rsa.PrivateKey
}

// First and Second are the keys before and after [Provider.Rotate]. All tests of a process share
// them, because generating one is slow.
var First, Second = newKey("first"), newKey("second")

func newKey(id string) Key {
	return Key{id, sync.OnceValue(func() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) })}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var encode = base64.RawURLEncoding.EncodeToString

// Build returns a token with any header and signature. Unless c says otherwise, it is for the
// subject "ann" and the audience "rabbitmq", and lasts an hour.
func Build(header, c Claims, sign func(input []byte) []byte) string {
	all := Claims{"sub": "ann", "aud": "rabbitmq", "exp": time.Now().Add(time.Hour).Unix()}
	for name, value := range c {
		switch value := value.(type) {
		case nil:
			delete(all, name)
		case time.Time:
			all[name] = float64(value.UnixMilli()) / 1000
		default:
			all[name] = value
		}
	}
	input := encode(must(json.Marshal(header))) + "." + encode(must(json.Marshal(all)))
	return input + "." + encode(sign([]byte(input)))
}

// Sign returns the signature of input.
func (k Key) Sign(input []byte) []byte {
	sum := sha256.Sum256(input)
	return must(rsa.SignPKCS1v15(nil, k.private(), crypto.SHA256, sum[:]))
}

// Token returns a token that k has signed. See [Build] for the defaults.
func (k Key) Token(c Claims) string {
	return Build(Claims{"alg": "RS256", "typ": "JWT", "kid": k.ID}, c, k.Sign)
}

// PEM returns the public key.
func (k Key) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(k.private().Public()))})
}

// File writes the public key to a temporary file and returns its path.
func (k Key) File(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), k.ID+".pem")
	if err := os.WriteFile(path, k.PEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Provider is a running provider. It is safe for concurrent use.
type Provider struct {
	URL string // the issuer; the keys are at URL/keys
	// Mux takes handlers for /authorize and /token, which discovery names.
	Mux *http.ServeMux

	key      atomic.Pointer[Key]
	fault    atomic.Pointer[http.HandlerFunc]
	requests atomic.Int64
}

// Start runs a provider until the test ends.
func Start(t testing.TB) *Provider {
	p := &Provider{Mux: http.NewServeMux()}
	p.key.Store(&First)
	p.Mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(Claims{"issuer": p.URL, "jwks_uri": p.URL + "/keys",
			"authorization_endpoint": p.URL + "/authorize", "token_endpoint": p.URL + "/token"})
	})
	p.Mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		k := p.key.Load()
		_ = json.NewEncoder(w).Encode(Claims{"keys": []Claims{{"kty": "RSA", "use": "sig", "kid": k.ID, "e": "AQAB", "n": encode(k.private().N.Bytes())}}})
	})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.requests.Add(1)
		if fault := p.fault.Load(); fault != nil {
			(*fault)(w, r)
			return
		}
		p.Mux.ServeHTTP(w, r)
	}))
	p.URL = "http://" + s.Listener.Addr().String()
	s.Start()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return p
}

// Token returns a token of this issuer, signed with its current key. See [Build] for the defaults.
func (p *Provider) Token(c Claims) string {
	all := Claims{"iss": p.URL}
	maps.Copy(all, c)
	return p.key.Load().Token(all)
}

// Rotate replaces the key First with Second.
func (p *Provider) Rotate() { p.key.Store(&Second) }

// Requests returns the number of HTTP requests so far.
func (p *Provider) Requests() int { return int(p.requests.Load()) }

// Hang leaves further requests unanswered.
func (p *Provider) Hang() {
	p.fault.Store(new(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })))
}

// Fail answers further requests with status 503.
func (p *Provider) Fail() {
	p.fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })))
}

// Recover undoes Hang and Fail.
func (p *Provider) Recover() { p.fault.Store(nil) }
