package transport

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
)

// attributeNames are the names of attributes in distinguished names. Others are written as numbers.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O",
	"2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME", "2.5.4.43": "INITIALS", "2.5.4.44": "GENERATIONQUALIFIER",
	"2.5.4.65": "PSEUDONYM", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID", "1.2.840.113549.1.9.1": "EMAILADDRESS",
}

// distinguishedName formats a subject as in RFC 4514, last part first, exactly like RabbitMQ, so
// that imported user names match. It returns "" for a malformed subject.
func distinguishedName(raw []byte) string {
	var subject pkix.RDNSequence
	if rest, err := asn1.Unmarshal(raw, &subject); err != nil || len(rest) > 0 {
		return ""
	}
	parts := make([]string, len(subject))
	for i, set := range subject {
		var attributes []string
		for _, a := range set {
			name := attributeNames[a.Type.String()]
			if name == "" {
				name = a.Type.String()
			}
			attributes = append(attributes, name+"="+escapeAttribute(fmt.Sprint(a.Value)))
		}
		parts[len(parts)-1-i] = strings.Join(attributes, "+")
	}
	return strings.Join(parts, ",")
}

// escapeAttribute escapes what has a meaning in a distinguished name, and all that is not printable
// ASCII.
func escapeAttribute(s string) string {
	var b strings.Builder
	for i := range len(s) {
		c := s[i]
		switch {
		case strings.IndexByte(`"+,;<>\`, c) >= 0, i == 0 && (c == ' ' || c == '#'), i == len(s)-1 && c == ' ':
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c >= '~':
			fmt.Fprintf(&b, `\%02X`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
