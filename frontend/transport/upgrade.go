package transport

import (
	"bufio"
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// maxUpgrade bounds the HTTP request that opens a WebSocket, in bytes. It leaves room for cookies.
const maxUpgrade = 32 << 10

// WebOptions configures a WebSocket listener.
type WebOptions struct {
	// Path is the only path that is served, without a trailing slash.
	Path string
	// Subprotocols are the names of the protocol, the preferred one first.
	Subprotocols []string
	// Origins are the pages that are not foreign, beside those of the client's own machine. "*"
	// matches all pages, but does not let them count as loopback clients.
	Origins []string
	// Allowed may be nil. If it returns any pages, those count as Origins and all others are refused.
	Allowed func() []string
}

// Upgrade answers the request that opens a WebSocket (RFC 6455, section 4.2). It sets Web and
// ForeignPage, and may clear Loopback. The caller sets the read deadline.
func (c *Conn) Upgrade(o *WebOptions) error {
	r, err := c.readRequest()
	if err != nil {
		return err
	}
	key := r.Header.Get("Sec-WebSocket-Key")
	switch nonce, err := base64.StdEncoding.DecodeString(key); {
	case strings.TrimSuffix(r.URL.Path, "/") != o.Path:
		return c.refuse(http.StatusNotFound, "the path of the WebSocket is /"+strings.TrimPrefix(o.Path, "/"))
	case !hasToken(r, "Upgrade", "websocket"), !hasToken(r, "Connection", "upgrade"), !hasToken(r, "Sec-WebSocket-Version", "13"):
		return c.refuse(http.StatusUpgradeRequired, "this port serves only WebSockets of version 13")
	case err != nil || len(nonce) != 16:
		return c.refuse(http.StatusBadRequest, "Sec-WebSocket-Key is not 16 bytes in base64")
	}
	var allowed []string
	if o.Allowed != nil {
		allowed = o.Allowed()
	}
	for _, origin := range r.Header.Values("Origin") {
		if len(allowed) > 0 && !slices.ContainsFunc(allowed, func(s string) bool { return s == "*" || strings.EqualFold(s, origin) }) {
			return c.refuse(http.StatusForbidden, fmt.Sprintf("the origin %.255q is not allowed", origin))
		}
	}
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	answer := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " +
		base64.StdEncoding.EncodeToString(sum[:])
	if i := slices.IndexFunc(o.Subprotocols, func(p string) bool { return hasToken(r, "Sec-WebSocket-Protocol", p) }); i >= 0 {
		answer += "\r\nSec-WebSocket-Protocol: " + o.Subprotocols[i]
	}
	c.judgeOrigin(r, slices.Concat(o.Origins, allowed))
	c.Web = &WebSocket{Origin: fmt.Sprintf("%.255s", r.Header.Get("Origin")), out: c.Out, status: closeNormal}
	c.Web.User, c.Web.Password, _ = r.BasicAuth()
	c.Out.Lock()
	c.Out.web = c.Web
	c.Web.queueRaw([]byte(answer + "\r\n\r\n"))
	c.Out.UnlockAndWrite()
	c.In.web = c.Web
	c.In.unframe(0)
	return nil
}

// readRequest reads and consumes the head of a GET request.
func (c *Conn) readRequest() (*http.Request, error) {
	const method, blank = "GET ", "\r\n\r\n"
	for {
		b := c.In.Unread()
		if len(b) >= len(method) && !bytes.HasPrefix(b, []byte(method)) {
			return nil, c.refuse(http.StatusBadRequest, "a WebSocket begins with an HTTP GET; the client's protocol is "+GuessProtocol(b))
		}
		if i := bytes.Index(b[:min(len(b), maxUpgrade)], []byte(blank)); i >= 0 {
			r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(b[:i+len(blank)])))
			if err != nil { // its text may quote credentials
				return nil, c.refuse(http.StatusBadRequest, "malformed HTTP request")
			}
			c.In.Consume(i + len(blank))
			return r, nil
		}
		if len(b) >= maxUpgrade {
			return nil, c.refuse(http.StatusRequestHeaderFieldsTooLarge, fmt.Sprintf("the request is longer than %d bytes", maxUpgrade))
		}
		if err := c.In.Fill(len(b) + 1); err != nil {
			return nil, err
		}
	}
}

func (c *Conn) refuse(status int, reason string) error {
	c.Out.Send(fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nConnection: close\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"+
		"Content-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s\n", status, http.StatusText(status), len(reason)+1, reason))
	return fmt.Errorf("WebSocket handshake: %s", reason)
}

// hasToken reports whether a header's comma-separated values include token.
func hasToken(r *http.Request, header, token string) bool {
	return slices.ContainsFunc(strings.Split(strings.Join(r.Header.Values(header), ","), ","),
		func(s string) bool { return strings.EqualFold(strings.TrimSpace(s), token) })
}

// judgeOrigin withdraws the trust that a client has only because of where its browser or its HTTP
// proxy runs. Browsers let any page open a WebSocket to any address, but always name the page.
func (c *Conn) judgeOrigin(r *http.Request, listed []string) {
	if r.Header.Get("Forwarded")+r.Header.Get("X-Forwarded-For")+r.Header.Get("X-Real-IP") != "" {
		c.Loopback = false
	}
	for _, origin := range r.Header.Values("Origin") {
		if !c.isOwnPage(origin, r.Host) && !slices.ContainsFunc(listed, func(s string) bool { return strings.EqualFold(s, origin) }) {
			c.Loopback, c.ForeignPage = false, !slices.Contains(listed, "*")
		}
	}
}

// isOwnPage reports whether a page comes from the client's machine or from this listener's address,
// which is what libraries outside browsers send. A DNS name proves the latter only under TLS: its
// owner can point it here after the page has loaded.
func (c *Conn) isOwnPage(origin, host string) bool {
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || ip.IsLoopback() ||
		strings.EqualFold(u.Host, host) && (ip.IsValid() || c.TLS != nil && u.Scheme == "https")
}
