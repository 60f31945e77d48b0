package oauth

import (
	"cmp"
	"context"
	"encoding/json"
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

// key verifies signatures. One without a KeyID is tried for every token.
type key struct {
	jose.JSONWebKey
	source  string   // file or URL
	issuers []string // as named by the discovery that led to the key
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
	k, named := s.own.current().verify(signed, id, t.Alg)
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
	keys, skipped := usableKeys(published.Keys, false)
	s.own.log.report(s.fetched.address, skipped)
	for _, k := range keys {
		set = append(set, key{k, m.Keys, []string{m.Issuer, m.TokenIssuer}})
	}
	return set, nil
}

// ownKeys are the keys in the settings and in files. A login reads them again, at most once in
// fetchGap.
type ownKeys struct {
	inline []Key
	files  []string
	log    skipLog

	mu     sync.Mutex
	keys   keySet
	read   time.Time
	failed bool // at the last reading
}

func openOwnKeys(r *ResourceServer, log *slog.Logger) (o *ownKeys, err error) {
	o = &ownKeys{inline: r.Keys, files: r.KeyFiles, log: skipLog{Logger: log, last: map[string][]string{}}, read: time.Now()}
	o.keys, err = o.load()
	return o, err
}

func (o *ownKeys) current() keySet {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.read) >= fetchGap {
		keys, err := o.load()
		if err == nil {
			o.keys = keys
		} else if !o.failed {
			o.log.Warn("an OAuth 2 key file cannot be read; known keys stay in use", "error", err)
		}
		o.read, o.failed = time.Now(), err != nil
	}
	return o.keys
}

func (o *ownKeys) load() (set keySet, _ error) {
	add := func(text []byte, id, source string) error {
		keys, skipped, err := parseKeys(text, id, source)
		o.log.report(source, skipped)
		set = append(set, keys...)
		return err
	}
	for _, name := range o.files {
		split := strings.LastIndex(name, "=") // an ID in base64 may contain the sign
		id, path := name[:max(split, 0)], name[split+1:]
		text, err := textfile.Read(path)
		if err == nil {
			err = add(text, id, path)
		}
		if err != nil {
			return nil, err
		}
	}
	for i, k := range o.inline {
		if err := add([]byte(k.Text), k.ID, fmt.Sprintf("entry %d of keys", i+1)); err != nil {
			return nil, err
		}
	}
	return set, nil
}
