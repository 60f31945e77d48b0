package transport

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"
)

func TestDistinguishedName(t *testing.T) {
	attribute := func(value string, oid ...int) pkix.AttributeTypeAndValue {
		return pkix.AttributeTypeAndValue{Type: oid, Value: value}
	}
	for _, c := range []struct {
		want    string
		subject pkix.RDNSequence
	}{
		{"CN=orders,O=Example,C=DE", pkix.RDNSequence{
			{attribute("DE", 2, 5, 4, 6)}, {attribute("Example", 2, 5, 4, 10)}, {attribute("orders", 2, 5, 4, 3)}}},
		{"CN=a+UID=b", pkix.RDNSequence{{attribute("a", 2, 5, 4, 3), attribute("b", 0, 9, 2342, 19200300, 100, 1, 1)}}},
		{"1.2.3=x", pkix.RDNSequence{{attribute("x", 1, 2, 3)}}},
		{`O=\ Smith\, Sons \+ \"Co\"\ `, pkix.RDNSequence{{attribute(` Smith, Sons + "Co" `, 2, 5, 4, 10)}}},
		{`CN=\#1\C3\BC\7E`, pkix.RDNSequence{{attribute("#1ü~", 2, 5, 4, 3)}}},
		{"", nil},
	} {
		raw, err := asn1.Marshal(c.subject)
		check(err)
		if got := distinguishedName(raw); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
	if got := distinguishedName([]byte("junk")); got != "" {
		t.Errorf("got %q of junk", got)
	}
}
