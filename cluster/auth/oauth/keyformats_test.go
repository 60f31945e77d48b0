package oauth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/brokerd/brokerd/cluster/auth"
)

func jwkOf(t *testing.T, public any) (members claims) {
	text, err := jose.JSONWebKey{Key: public}.MarshalJSON()
	must(t, err)
	must(t, json.Unmarshal(text, &members))
	return members
}

// sloppy returns a member with a sign byte, in padded standard base64.
func sloppy(member any) string {
	b, _ := base64.RawURLEncoding.DecodeString(member.(string))
	return base64.StdEncoding.EncodeToString(append([]byte{0}, b...))
}

func TestProviderWithOddKeys(t *testing.T) {
	const trust = "http://adfs.invalid/adfs/services/trust"
	public, err := parsePEM(first.PEM())
	must(t, err)
	for _, c := range []struct {
		members claims
		skipped string
	}{
		{members: claims{"x5t": "AA=", "x5t#S256": "?", "x5c": []string{"AAAA"}, "x5u": ":", "key_ops": 1}},
		{members: claims{"n": sloppy(jwkOf(t, public)["n"])}},
		{members: claims{"n": nil, "value": string(first.PEM())}},
		{claims{"use": "enc"}, "not sig"},
		{claims{"n": "AQAB"}, "2048 bits"},
		{claims{"n": "?"}, "not in base64"},
		{claims{"d": "AQAB"}, "private"},
		{claims{"kty": "MAC", "value": strings.Repeat("s", 32)}, "published secret"},
	} {
		k := jwkOf(t, public)
		maps.Copy(k, c.members)
		p := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = json.NewEncoder(w).Encode(claims{"access_token_issuer": trust, "jwks_uri": "http://" + r.Host, "keys": []any{k}})
		}))
		defer p.Close()
		var log strings.Builder
		b, err := New(Options{ResourceServer: ResourceServer{Audience: "rabbitmq", Issuer: p.URL}, KeyRefresh: refresh}, timeout, slog.New(slog.NewTextHandler(&log, nil)))
		must(t, err)
		defer b.Close()
		if c.skipped == "" {
			expect(t, b, first.Token(claims{"iss": trust}), nil, "")
			expect(t, b, first.Token(claims{"iss": trust + "2"}), auth.ErrLoginRefused, "issuer")
			expect(t, b, first.Token(claims{"iss": ""}), auth.ErrLoginRefused, "issuer")
			continue
		}
		expect(t, b, first.Token(claims{"iss": trust}), auth.ErrLoginRefused, "unknown key")
		if b.Check(t.Context()) == nil || strings.Count(log.String(), c.skipped) != 1 {
			t.Errorf("want a failed check, and %q once in the log: %s", c.skipped, &log)
		}
	}
}

func TestCoordinateWithSignByte(t *testing.T) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	members := jwkOf(t, private.Public())
	members["x"] = sloppy(members["x"])
	text, _ := json.Marshal(members)
	if k, err := parseKey(text); err != nil || !private.PublicKey.Equal(k.Key) {
		t.Errorf("got %v, %v", k, err)
	}
}
