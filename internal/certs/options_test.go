package certs

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// holder has a certificate that can do everything.
type holder struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func asPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func newHolder(name string, by *holder) *holder {
	public, private, _ := ed25519.GenerateKey(nil)
	h := &holder{&x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, private}
	by = cmp.Or(by, h)
	h.cert = sure(x509.ParseCertificate(sure(x509.CreateCertificate(rand.Reader, h.cert, by.cert, public, by.key))))
	return h
}

func (h *holder) pem() []byte { return asPEM("CERTIFICATE", h.cert.Raw) }

func (h *holder) list(valid time.Duration, revoked ...*holder) []byte {
	l := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-2 * time.Hour), NextUpdate: time.Now().Add(valid)}
	for _, r := range revoked {
		l.RevokedCertificateEntries = append(l.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: r.cert.SerialNumber, RevocationTime: l.ThisUpdate})
	}
	return asPEM("X509 CRL", sure(x509.CreateRevocationList(rand.Reader, l, h.cert, h.key)))
}

// TestOptions has a client that trusts only the root, and a server whose file has only its own
// certificate and key.
func TestOptions(t *testing.T) {
	t.Parallel()
	file := func(parts ...[]byte) string {
		path := filepath.Join(t.TempDir(), "file.r0")
		testmust.Succeed(t, os.WriteFile(path, slices.Concat(parts...), 0o600))
		return path
	}
	root := newHolder("root", nil)
	middle := newHolder("middle", root)
	server, user := newHolder("server", middle), newHolder("user", middle)
	plain := sure(x509.MarshalPKCS8PrivateKey(server.key))
	both, bundle := file(server.pem(), asPEM("PRIVATE KEY", plain)), file(root.pem(), newHolder("middle", root).pem(), middle.pem())
	locked := file(asPEM("ENCRYPTED PRIVATE KEY", sure(pkcs8.MarshalPrivateKey(server.key, []byte("pw"), nil))))
	//lint:ignore SA1019 the test needs a key in the old format.
	legacy := file(pem.EncodeToMemory(sure(x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY", plain, []byte("pw"), x509.PEMCipherAES128))))
	client := sure(Client(Options{CA: file(root.pem())}))
	client.ServerName, client.Certificates = "server", []tls.Certificate{{Certificate: [][]byte{user.cert.Raw}, PrivateKey: user.key}}
	client.VerifyConnection, client.CipherSuites = nil, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384}
	load := func(o Options) (*Source, error) {
		o.Cert, o.Key, o.CA, o.ClientAuth = both, cmp.Or(o.Key, both), bundle, tls.RequireAndVerifyClientCert
		return Load(o)
	}
	const works, hour = "<nil>", time.Hour
	for i, test := range []struct {
		Options
		want string
	}{
		{Options{Password: "not needed"}, works},
		{Options{Key: locked, Password: "pw"}, works},
		{Options{Key: legacy, Password: "pw"}, works},
		{Options{Key: locked, Password: "other"}, "check the password"},
		{Options{Key: legacy}, "no password"},
		{Options{Ciphers: []string{"ECDHE-ECDSA-AES256-GCM-SHA384"}}, works},
		{Options{Ciphers: []string{"ECDHE-ECDSA-AES128-GCM-SHA256"}}, "no cipher suite"},
		{Options{Ciphers: []string{"TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"}}, works},
		{Options{Ciphers: []string{"TLS_AES_256_GCM_SHA384"}}, "TLS 1.3 needs"},
		{Options{Ciphers: []string{"ECDHE-RSA-RC4-128-SHA"}}, "not available"},
		{Options{CRL: file(root.list(hour), middle.list(hour, server))}, works},
		{Options{CRL: file(root.list(hour, middle), middle.list(hour))}, `"CN=middle" is revoked`},
		{Options{CRL: file(middle.list(hour))}, "no current"},
		{Options{CRL: file(middle.list(hour)), CRLCheck: CheckPeer}, works},
		{Options{CRL: file(middle.list(-hour)), CRLCheck: CheckPeer}, "no current"},
		{Options{CRL: file(newHolder("middle", root).list(hour)), CRLCheck: CheckPeer}, "no current"},
		{Options{CRL: file(middle.list(-hour, user)), CRLCheck: CheckBestEffort}, "is revoked"},
		{Options{CRL: bundle, CRLCheck: CheckBestEffort}, "no revocation list"},
	} {
		s, err := load(test.Options)
		if err == nil {
			err = shakeHands(s, client)
		}
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("row %d: got %v, want %s", i, err, test.want)
		}
	}

	dir := t.TempDir()
	s := sure(load(Options{CRL: dir, CRLCheck: CheckBestEffort}))
	testmust.Succeed(t, shakeHands(s, client))
	der, _ := pem.Decode(middle.list(hour, user))
	testmust.Succeed(t, os.WriteFile(filepath.Join(dir, "new.crl"), der.Bytes, 0o600))
	s.checked = time.Time{}
	if err := shakeHands(s, client); !strings.Contains(fmt.Sprint(err), "is revoked") {
		t.Errorf("after a new list: %v", err)
	}
}
