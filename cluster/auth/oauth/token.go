package oauth

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/brokerd/brokerd/cluster/auth"
)

const (
	maxToken = 64 << 10 // bytes
	maxName  = 255      // bytes, as the user-id of a message
	// lastDate is the start of the year 2200. Later dates are cut to it, so that they fit an int64
	// of nanoseconds.
	lastDate = 7_258_118_400
)

// token is a decoded JWT (RFC 7519). Nothing in it is trusted before server.verify has passed.
type token struct {
	header
	raw    string
	claims map[string]any
}

type header struct{ Alg, Kid string }

func decodePart(part string, into any) bool {
	text, err := base64.RawURLEncoding.DecodeString(part)
	return err == nil && json.Unmarshal(text, into) == nil
}

func parseHeader(raw string) (h header, ok bool) {
	first, _, ok := strings.Cut(strings.TrimSpace(raw), ".")
	ok = ok && len(first) <= maxToken && decodePart(first, &h)
	return h, ok && h.Alg != ""
}

func parseToken(raw string) (*token, error) {
	if len(raw) > maxToken {
		return nil, auth.Refused("the token has %d bytes, and at most %d are allowed", len(raw), maxToken)
	}
	h, ok := parseHeader(raw)
	t := &token{header: h, raw: strings.TrimSpace(raw)}
	parts := strings.SplitN(t.raw, ".", 4)
	switch {
	case !ok || len(parts) != 3 || !decodePart(parts[1], &t.claims):
		return nil, auth.Refused("the token is not a signed JWT: it is damaged, opaque or encrypted")
	case strings.EqualFold(t.Alg, "none") || parts[2] == "":
		return nil, auth.Refused("the token is not signed")
	}
	return t, nil
}

// text returns a top-level claim, or "" unless it is a string.
func (t *token) text(claim string) string {
	s, _ := t.claims[claim].(string)
	return s
}

// name returns the first of the claims that the token has, or "unknown" as RabbitMQ does.
func (t *token) name(claims []string, trace *auth.Trace) (string, error) {
	for _, claim := range claims {
		name := t.text(claim)
		if len(name) > maxName || strings.ContainsFunc(name, unicode.IsControl) {
			return "", auth.Refused("the user name in the claim %s has control characters or more than %d bytes", claim, maxName)
		}
		if name != "" {
			trace.Addf("user name %q from the claim %s", name, claim)
			return name, nil
		}
	}
	trace.Addf("no user name in the claims %s", strings.Join(claims, ", "))
	return "unknown", nil
}

// date returns the zero time for a claim that is absent.
func (t *token) date(claim string) (time.Time, error) {
	value, present := t.claims[claim]
	if !present {
		return time.Time{}, nil
	}
	seconds, ok := value.(float64)
	if !ok {
		return time.Time{}, fmt.Errorf("has a claim %s that is not a number", claim)
	}
	return time.UnixMilli(int64(min(max(seconds, 0), lastDate) * 1000)).UTC(), nil
}

// lifetime checks that the token is valid now, and returns its end. The end gets no leeway.
func (t *token) lifetime(now time.Time, o *Options) (time.Time, error) {
	end, err := t.date("exp")
	if err != nil {
		return end, err
	}
	begin, err := t.date("nbf")
	switch {
	case end.IsZero() && o.RequireExpiry:
		err = errors.New("has no claim exp (see auth.oauth2.require_expiry)")
	case !end.IsZero() && !now.Before(end):
		err = fmt.Errorf("expired at %s", end.Format(time.RFC3339))
	case begin.After(now.Add(o.Leeway)):
		err = fmt.Errorf("is not valid before %s", begin.Format(time.RFC3339))
	}
	return end, err
}

// texts returns a string, or the strings in a list.
func texts(value any) (list []string) {
	items, ok := value.([]any)
	if !ok {
		items = []any{value}
	}
	for _, item := range items {
		if s, ok := item.(string); ok {
			list = append(list, s)
		}
	}
	return list
}

// words is texts, except that it splits a single string at spaces.
func words(value any) []string {
	if s, ok := value.(string); ok {
		return strings.FieldsFunc(s, func(r rune) bool { return r == ' ' })
	}
	return texts(value)
}
