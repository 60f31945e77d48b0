package oauth

import (
	"bytes"
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/go-jose/go-jose/v4"

	"github.com/brokerd/brokerd/internal/textfile"
)

// The smallest keys that RFC 7518 allows.
const (
	minRSABits     = 2048
	minSecretBytes = 32
)

// parseKeys reads PEM, a JWK or a JWK set. It fails unless there is a usable key. id, if set,
// replaces the IDs of the keys.
func parseKeys(text []byte, id, source string) (set keySet, skipped []string, _ error) {
	var list struct{ Keys []json.RawMessage }
	if json.Unmarshal(text, &list) != nil || list.Keys == nil {
		list.Keys = []json.RawMessage{text}
	}
	keys, skipped := usableKeys(list.Keys, true)
	if len(keys) == 0 {
		return nil, nil, fmt.Errorf("%s holds no public key or certificate in PEM, and no JWK or JWK set: %s", source, strings.Join(skipped, "; "))
	}
	for _, k := range keys {
		k.KeyID = cmp.Or(id, k.KeyID)
		set = append(set, key{JSONWebKey: k, source: source})
	}
	return set, skipped, nil
}

// usableKeys skips keys that are weak, for encryption or not understood (RFC 7517, section 5), and
// says why.
func usableKeys(list []json.RawMessage, secrets bool) (keys []jose.JSONWebKey, skipped []string) {
	for _, text := range list {
		k, err := parseKey(text)
		if err == nil {
			err = checkKey(&k, secrets)
		}
		if err == nil {
			keys = append(keys, k)
		} else {
			skipped = append(skipped, fmt.Sprintf("key %.100q: %.200v", k.KeyID, err))
		}
	}
	return keys, skipped
}

func checkKey(k *jose.JSONWebKey, secrets bool) error {
	secret, isSecret := k.Key.([]byte)
	public, isRSA := k.Key.(*rsa.PublicKey)
	switch {
	case cmp.Or(k.Use, "sig") != "sig":
		return fmt.Errorf("its use is %q, not sig", k.Use)
	case isSecret && !secrets:
		return errors.New("a published secret would let every reader sign")
	case isSecret && len(secret) < minSecretBytes:
		return fmt.Errorf("a secret needs %d bytes", minSecretBytes)
	case isRSA && public.N.BitLen() < minRSABits:
		return fmt.Errorf("an RSA key needs %d bits", minRSABits)
	case !isSecret && !k.IsPublic():
		return errors.New("it is no public key for signatures")
	}
	return nil
}

var (
	anyBase64 = strings.NewReplacer("+", "-", "/", "_", "=", "")
	// coordinateBytes is the length of x and y on each curve.
	coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}
)

// parseKey reads PEM or a JWK. Providers often get certificates, thumbprints and padding wrong, so
// it takes only the members that verification needs, in any form of base64. UAA has PEM or a secret
// in the member "value". The result has its ID even after an error.
func parseKey(text []byte) (k jose.JSONWebKey, err error) {
	var members map[string]any
	if json.Unmarshal(text, &members) != nil {
		k.Key, err = parsePEM(text)
		return k, err
	}
	get := func(name string) string { s, _ := members[name].(string); return s }
	k = jose.JSONWebKey{KeyID: get("kid"), Algorithm: get("alg"), Use: get("use")}
	switch {
	case get("d") != "":
		err = errors.New("it is a private key")
	case get("kty") == "MAC":
		k.Key = []byte(get("value"))
	case get("kty") == "RSA" && get("n") == "" && get("value") != "":
		k.Key, err = parsePEM([]byte(get("value")))
	default:
		k.Key, err = keyMaterial(get)
	}
	return k, err
}

func keyMaterial(member func(string) string) (any, error) {
	strict := map[string]string{"kty": member("kty"), "crv": member("crv")}
	for _, name := range []string{"n", "e", "x", "y", "k"} {
		b, err := base64.RawURLEncoding.DecodeString(anyBase64.Replace(member(name)))
		if err != nil {
			return nil, fmt.Errorf("its member %s is not in base64", name)
		} else if len(b) == 0 {
			continue
		}
		if size := coordinateBytes[member("crv")]; size > 0 && (name == "x" || name == "y") {
			b = bytes.TrimLeft(b, "\x00")
			b = append(make([]byte, max(0, size-len(b))), b...)
		}
		strict[name] = base64.RawURLEncoding.EncodeToString(b)
	}
	text, _ := json.Marshal(strict) // strings always encode
	var k jose.JSONWebKey
	err := k.UnmarshalJSON(text)
	return k.Key, err
}

var indentation = regexp.MustCompile(`(?m)^[ \t]+`)

// parsePEM takes only the first block: the rest of a certificate chain must not sign.
func parsePEM(text []byte) (any, error) {
	block, _ := pem.Decode(indentation.ReplaceAll(textfile.PEM(text), nil))
	if block == nil {
		return nil, errors.New("it is neither PEM nor a JSON object")
	}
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
	return nil, fmt.Errorf("it is a %s", block.Type)
}

// maxSkipped bounds the lines that one reading of keys logs.
const maxSkipped = 20

// skipLog logs a skipped key once, however often its source is read. It is safe for concurrent use.
type skipLog struct {
	*slog.Logger
	mu   sync.Mutex
	last map[string][]string // by source
}

func (l *skipLog) report(source string, skipped []string) {
	skipped = skipped[:min(len(skipped), maxSkipped)]
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, reason := range skipped {
		if !slices.Contains(l.last[source], reason) {
			l.Warn("an OAuth 2 key is skipped", "source", source, "reason", reason)
		}
	}
	l.last[source] = skipped
}
