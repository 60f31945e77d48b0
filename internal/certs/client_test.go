package certs

import (
	"crypto/x509"
	"testing"
)

func TestBuiltInAuthorities(t *testing.T) {
	t.Parallel()
	system := x509.NewCertPool()
	if orBuiltIn(system).Equal(system) {
		t.Error("a system without authorities gets none")
	}
	system.AddCert(&x509.Certificate{Raw: []byte("own")})
	if orBuiltIn(system) != system {
		t.Error("the system's authorities are replaced")
	}
}
