package client

import (
	"fmt"
	"slices"
	"strings"
)

// httpPortRemedy is for the most likely mistake of those who know RabbitMQ's tools.
var httpPortRemedy = fmt.Sprintf("brokerctl needs the admin listener (admin.listen, port %d by default), not the port of the management UI",
	DefaultPort)

// explainUnreached says why there is no connection to target, and what to do. gRPC passes on only the
// text of the cause, and of several addresses only that of the last one.
func explainUnreached(text string, target Target) string {
	cause := dialText(text)
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(cause, part) })
	}
	usualHTTPPort := slices.ContainsFunc(target.Addresses, func(a string) bool {
		return strings.HasSuffix(a, ":15672") || strings.HasSuffix(a, ":15671")
	})
	// Before its greeting, a port that wants another protocol just closes the connection.
	noGreeting := has("server preface", "broken pipe", "connection reset")
	noTLS := has("does not look like a TLS handshake")

	remedy := "is brokerd running there? (--address, --data-dir); " + startHint
	switch {
	case target.Local() || target.Tunnel != nil:
	case has("HTTP/1.1 header") || (usualHTTPPort && (noGreeting || noTLS)):
		cause, remedy = "this is an HTTP port", httpPortRemedy
	case has("ALPN", "no application protocol"):
		cause, remedy = "this port serves HTTPS or another protocol, not gRPC", httpPortRemedy
	case noTLS:
		cause, remedy = "this port has no TLS", "set admin.tls on the node, or check the port: "+httpPortRemedy
	case has("remote error: tls:") && has("certificate"):
		remedy = "the node refuses the client certificate: --tls-cert must be valid, and from a CA in its admin.tls.client_ca"
	case has("certificate has expired"):
		remedy = "renew the node's certificate, or correct this machine's clock"
	case has("certificate is valid for", "certificate is not valid for", "IP SANs"):
		remedy = "use a name of the certificate in --address, or give one with --tls-server-name"
	case has("failed to verify certificate"):
		remedy = "give the CA that has signed the node's certificate with --tls-ca"
	case has("refused"):
		remedy = "is brokerd running there? It listens only on loopback until admin.listen and admin.tls are set"
	case has("no such host"):
		remedy = "check the name in --address or in the context"
	case has("i/o timeout", "deadline exceeded", "no route to host"):
		remedy = "is the machine up, and does its firewall allow this port?"
	case noGreeting && !target.TLS:
		cause = "this port closes the connection"
		remedy = "if the node has admin.tls, add --tls-ca or --tls; " + httpPortRemedy
	}
	return fmt.Sprintf("cannot reach %s: %s; %s", target, cause, remedy)
}

// dialText extracts the cause from gRPC's message about a failed connection.
func dialText(text string) string {
	const dialing, handshake = "error while dialing: ", "authentication handshake failed: "
	for _, mark := range []string{dialing, handshake} {
		if i := strings.Index(strings.ToLower(text), mark); i >= 0 {
			text = strings.TrimSuffix(text[i+len(mark):], `"`)
			if mark == handshake {
				text = "TLS: " + text
			}
		}
	}
	return text
}
