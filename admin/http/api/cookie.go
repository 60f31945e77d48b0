package api

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// cookiePart is the length in bytes at which a value is split into several cookies.
	cookiePart = 3000
	// maxCookieParts keeps a request's header within what browsers and this server accept.
	maxCookieParts = 8
	// cookieRoom bounds the bytes of cookies in one response. Proxies often allow only 4 KiB for its head.
	cookieRoom = 3200
)

// lateCookie had no room in a response. The page gets it in the body, and has it set by putCookie.
type lateCookie struct{ name, value string }

func partName(name string, part int) string {
	if part == 0 {
		return name
	}
	return name + "_" + strconv.Itoa(part)
}

// cookie returns the value that setCookie has stored, or "". Only the page's own requests have
// one, regardless of http.origins.
func (c *call) cookie(name string) string {
	var value strings.Builder
	for part := 0; part < maxCookieParts && c.requirePage() == nil; part++ {
		if k, err := c.r.Cookie(partName(name, part)); err == nil {
			value.WriteString(k.Value)
		}
	}
	return value.String()
}

// setCookie deletes the cookie if value is empty. What has no room goes to c.lateCookies.
func (c *call) setCookie(name, value string, life time.Duration) {
	for part := range maxCookieParts {
		name, piece := partName(name, part), value[:min(len(value), cookiePart)]
		value = value[len(piece):]
		switch {
		case piece != "" && c.cookieBytes+len(piece) > cookieRoom:
			c.lateCookies = append(c.lateCookies, lateCookie{name, piece})
		case part == 0 || piece != "" || len(c.r.CookiesNamed(name)) > 0:
			c.writeCookie(name, piece, life)
		}
	}
}

func (c *call) writeCookie(name, value string, life time.Duration) {
	k := &nethttp.Cookie{Name: name, Value: value, Path: c.cookiePath(), HttpOnly: true, SameSite: nethttp.SameSiteStrictMode,
		MaxAge: int(life.Seconds()), Secure: c.browserHasTLS()}
	if value == "" {
		k.MaxAge = -1
	}
	c.cookieBytes += len(k.String())
	nethttp.SetCookie(c.w, k)
}

// putCookie sets a lateCookie. That is sealed, and of no use without the first part of the session's
// cookie, which no script ever sees.
func putCookie(c *call) (any, error) {
	f := c.loginFields("name", "value")
	name, value := f.text("name"), f.text("value")
	if f.err != nil {
		return nil, f.err
	}
	known := false
	for part := range maxCookieParts {
		known = known || name == partName(c.renewalCookie(), part) || (part > 0 && name == partName(c.cookieName(), part))
	}
	if !known || len(value) > cookiePart {
		return nil, bad("name and value: want one of the cookies in the answer of a login")
	}
	c.writeCookie(name, value, c.api.SessionLife)
	return nil, nil
}

// sealer encrypts the cookie of one name, so that one cookie cannot stand in for another.
func (a *API) sealer(name string) cipher.AEAD {
	// These fail only for sizes that are not used here.
	key, _ := hkdf.Expand(sha256.New, a.sessionKey(), name, 32)
	block, _ := aes.NewCipher(key)
	sealer, _ := cipher.NewGCMWithRandomNonce(block)
	return sealer
}

// sealed is the plaintext of an encrypted cookie.
type sealed struct {
	Until time.Time
	Value any
}

// seal stores v in a cookie that only the nodes of this cluster can read or make.
func (c *call) seal(name string, v any, until time.Time) error {
	value, err := c.sealedValue(name, v, until)
	if err == nil {
		c.setCookie(name, value, time.Until(until))
	}
	return err
}

// sealedValue returns the value for seal. Compression undoes the base64 of tokens.
func (c *call) sealedValue(name string, v any, until time.Time) (string, error) {
	var plain bytes.Buffer
	z, _ := flate.NewWriter(&plain, flate.HuffmanOnly) // the level is valid
	if err := json.NewEncoder(z).Encode(sealed{until, v}); err != nil {
		return "", err
	}
	_ = z.Close() // a bytes.Buffer cannot fail
	value := base64.RawURLEncoding.EncodeToString(c.api.sealer(name).Seal(nil, nil, plain.Bytes(), nil))
	if len(value) > maxCookieParts*cookiePart {
		return "", bad("the session needs %d bytes of cookies, and at most %d are allowed: let the provider issue smaller tokens",
			len(value), maxCookieParts*cookiePart)
	}
	return value, nil
}

// unseal reads what seal has stored into the pointer v, unless its time is over.
func (c *call) unseal(name string, v any) (until time.Time, ok bool) {
	text, err := base64.RawURLEncoding.DecodeString(c.cookie(name))
	if err != nil || len(text) == 0 {
		return until, false
	}
	s := sealed{Value: v}
	plain, err := c.api.sealer(name).Open(nil, nil, text, nil)
	ok = err == nil && json.NewDecoder(flate.NewReader(bytes.NewReader(plain))).Decode(&s) == nil
	return s.Until, ok && time.Now().Before(s.Until)
}
