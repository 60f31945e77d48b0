package transport

import (
	"strings"
	"time"
)

// TLSDetails are the keys of TLSSession.Details.
var TLSDetails = []string{"peer_cert_issuer", "peer_cert_subject", "peer_cert_validity", "ssl_cipher", "ssl_hash", "ssl_key_exchange", "ssl_protocol"}

// Details describes s as RabbitMQ's listings do. It returns nil if s is nil.
func (s *TLSSession) Details() map[string]string {
	if s == nil {
		return nil
	}
	exchange, cipher, named := strings.Cut(strings.ToLower(strings.TrimPrefix(s.Cipher, "TLS_")), "_with_")
	if !named { // TLS 1.3
		exchange, cipher = "any", exchange
	}
	cipher, bits, _ := strings.Cut(cipher, "_sha")
	d := map[string]string{"ssl_protocol": "tlsv" + strings.TrimPrefix(s.Version, "TLS "), "ssl_key_exchange": exchange, "ssl_cipher": cipher, "ssl_hash": "aead"}
	if strings.HasSuffix(cipher, "_cbc") {
		d["ssl_hash"] = "sha" + bits
	}
	if c := s.Certificate; c != nil {
		d["peer_cert_subject"] = strings.ToValidUTF8(distinguishedName(c.RawSubject), "?")
		d["peer_cert_issuer"] = strings.ToValidUTF8(distinguishedName(c.RawIssuer), "?")
		d["peer_cert_validity"] = c.NotBefore.UTC().Format(time.RFC3339) + " - " + c.NotAfter.UTC().Format(time.RFC3339)
	}
	return d
}
