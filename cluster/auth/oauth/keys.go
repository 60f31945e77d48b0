package oauth

import (
	"cmp"
	"context"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/textfile"
)

// The smallest keys that RFC 7518 allows.
const (
	minRSABits     = 2048
	minSecretBytes = 32
)

// key verifies signatures. One without a KeyID is tried for every token.
type key struct {
	jose.JSONWebKey
	source string // file or URL
	issuer string // as named by the discovery that led to the key
}

// keySet is immutable.
type keySet []key

// verify returns the key that has made the signature, or nil. named reports whether the set has a
// key with the ID.
func (set keySet) verify(signed *jose.JSONWebSignature, id, algorithm string) (_ *key, named bool) {
	for i := range set {
		k := &set[i]
		named = named || id != "" && k.KeyID == id
		if id != "" && cmp.Or(k.KeyID, id) != id || cmp.Or(k.Algorithm, algorithm) != algorithm {
			continue
		}
		if _, err := signed.Verify(k.Key); err == nil {
			return k, named
		}
	}
	return nil, named
}

// verify returns the key that has signed t. It asks the provider only if no known key fits.
func (s *server) verify(ctx context.Context, t *token) (*key, error) {
	if !slices.Contains(s.Algorithms, t.Alg) {
		return nil, auth.Refused("the token's algorithm %.20q is none of %s", t.Alg, strings.Join(s.Algorithms, ", "))
	}
	signed, err := jose.ParseSignedCompact(t.raw, []jose.SignatureAlgorithm{jose.SignatureAlgorithm(t.Alg)})
	if err != nil { // its text may quote the token
		return nil, auth.Refused("the token's header or signature is malformed")
	}
	id := cmp.Or(t.Kid, s.DefaultKey)
	k, named := s.files.current().verify(signed, id, t.Alg)
	if k == nil && !named && s.fetched != nil {
		keys, loaded := s.fetched.known(ctx)
		k, named = keys.verify(signed, id, t.Alg)
		// Some providers give a new key the ID of the old one.
		if k == nil && (!named || time.Since(loaded) >= fetchGap) {
			if keys, err = s.fetched.newer(ctx, loaded); err != nil && !named {
				return nil, auth.Delayed("the token's key %.100q is not known, and %w", id, err)
			}
			k, named = keys.verify(signed, id, t.Alg)
		}
	}
	switch {
	case k != nil:
		return k, nil
	case named:
		return nil, auth.Refused("the token's signature with algorithm %s does not fit the key %.100q", t.Alg, id)
	}
	return nil, auth.Refused("the token is signed with an unknown key (ID %.100q, algorithm %s)", id, t.Alg)
}

// newKeySet returns the provider's keys, not fetched yet.
func (s *server) newKeySet() *document[keySet] {
	return &document[keySet]{provider: s.provider, address: cmp.Or(s.JWKSURL, s.discoveryURL()), load: s.fetchKeys}
}

func (s *server) fetchKeys(ctx context.Context) (set keySet, _ error) {
	m := metadata{Keys: s.JWKSURL}
	if m.Keys == "" {
		if err := s.provider.get(ctx, s.discoveryURL(), &m); err != nil {
			return nil, err
		}
		if err := s.checkURL("the provider's jwks_uri", cmp.Or(m.Keys, "missing")); err != nil {
			return nil, err
		}
	}
	var published struct{ Keys []json.RawMessage }
	if err := s.provider.get(ctx, m.Keys, &published); err != nil {
		return nil, err
	}
	if published.Keys == nil {
		return nil, fmt.Errorf("the provider at %s does not answer with a key set", m.Keys)
	}
	for _, k := range usableKeys(published.Keys) {
		if k.IsPublic() { // a published secret would let every reader sign
			set = append(set, key{k, m.Keys, m.Issuer})
		}
	}
	return set, nil
}

// usableKeys skips keys that are weak, for encryption or not understood (RFC 7517, section 5).
func usableKeys(list []json.RawMessage) (keys []jose.JSONWebKey) {
	for _, text := range list {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(text) == nil && usable(&k) {
			keys = append(keys, k)
		}
	}
	return keys
}

func usable(k *jose.JSONWebKey) bool {
	if cmp.Or(k.Use, "sig") != "sig" {
		return false
	}
	switch material := k.Key.(type) {
	case []byte:
		return len(material) >= minSecretBytes
	case *rsa.PublicKey:
		return material.N.BitLen() >= minRSABits
	}
	return k.IsPublic()
}

// keyFiles are the keys in files. A login reads them again, at most once in fetchGap.
type keyFiles struct {
	names []string
	log   *slog.Logger

	mu     sync.Mutex
	keys   keySet
	read   time.Time
	failed bool // at the last reading
}

func openKeyFiles(names []string, log *slog.Logger) (*keyFiles, error) {
	keys, err := readKeyFiles(names)
	return &keyFiles{names: names, log: log, keys: keys, read: time.Now()}, err
}

func (f *keyFiles) current() keySet {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.read) >= fetchGap {
		keys, err := readKeyFiles(f.names)
		if err == nil {
			f.keys = keys
		} else if !f.failed {
			f.log.Warn("an OAuth 2 key file cannot be read; known keys stay in use", "error", err)
		}
		f.read, f.failed = time.Now(), err != nil
	}
	return f.keys
}

func readKeyFiles(names []string) (set keySet, _ error) {
	for _, name := range names {
		split := strings.LastIndex(name, "=") // an ID in base64 may contain the sign
		id, path := name[:max(split, 0)], name[split+1:]
		text, err := textfile.Read(path)
		if err != nil {
			return nil, err
		}
		keys := parseKeys(text)
		if len(keys) == 0 {
			return nil, fmt.Errorf("%s holds no public key or certificate in PEM, and no JWK or JWK set; RSA keys need %d bits and secrets %d bytes",
				path, minRSABits, minSecretBytes)
		}
		for _, k := range keys {
			k.KeyID = cmp.Or(id, k.KeyID)
			set = append(set, key{JSONWebKey: k, source: path})
		}
	}
	return set, nil
}

// parseKeys takes only the first block of PEM: the rest of a certificate chain must not sign.
func parseKeys(text []byte) []jose.JSONWebKey {
	if block, _ := pem.Decode(text); block != nil {
		public, err := publicKey(block)
		if k := (jose.JSONWebKey{Key: public}); err == nil && usable(&k) {
			return []jose.JSONWebKey{k}
		}
		return nil
	}
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(text, &set) != nil || set.Keys == nil {
		set.Keys = []json.RawMessage{text}
	}
	return usableKeys(set.Keys)
}

func publicKey(block *pem.Block) (any, error) {
	switch block.Type {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return c.PublicKey, nil
	}
	return nil, errors.ErrUnsupported
}
