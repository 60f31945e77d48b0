//go:build e2e

package differential

import (
	crand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// logins holds the credentials other than passwords that both brokers accept.
type logins struct {
	dir   string
	tls   *tls.Config // has the certificate of the user "certified"
	token string
}

func newLogins(dir string) *logins {
	write := func(name, kind string, der []byte) {
		check(os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	key, signer := must(rsa.GenerateKey(crand.Reader, 2048)), must(rsa.GenerateKey(crand.Reader, 2048))
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(0, 1, 0)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca = must(x509.ParseCertificate(must(x509.CreateCertificate(crand.Reader, ca, ca, signer.Public(), signer))))
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "certified"}, NotBefore: from, NotAfter: until, DNSNames: []string{"localhost"}}
	write("ca.pem", "CERTIFICATE", ca.Raw)
	write("cert.pem", "CERTIFICATE", must(x509.CreateCertificate(crand.Reader, leaf, ca, key.Public(), signer)))
	write("key.pem", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	write("signer.pem", "PUBLIC KEY", must(x509.MarshalPKIXPublicKey(signer.Public())))

	l := &logins{dir: dir, tls: &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool(),
		Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem"))}}}
	l.tls.RootCAs.AddCert(ca)
	claims := object{"sub": "bearer", "aud": "mq", "exp": until.Unix(), "scope": "mq.configure:*/* mq.write:*/*/* mq.read:*/*/*"}
	issuer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: signer, KeyID: "one"}}, nil))
	l.token = must(must(issuer.Sign(must(json.Marshal(claims)))).CompactSerialize())
	return l
}

func (l *logins) config() []string {
	return []string{
		"ssl_options.cacertfile = " + l.dir + "/ca.pem", "ssl_options.certfile = " + l.dir + "/cert.pem",
		"ssl_options.keyfile = " + l.dir + "/key.pem", "ssl_options.verify = verify_peer", "ssl_cert_login_from = common_name",
		"auth_mechanisms.1 = PLAIN", "auth_mechanisms.2 = ANONYMOUS", "auth_mechanisms.3 = EXTERNAL",
		"auth_backends.1 = internal", "auth_backends.2 = rabbit_auth_backend_oauth2",
		"auth_oauth2.resource_server_id = mq", "auth_oauth2.signing_keys.one = " + l.dir + "/signer.pem",
	}
}

// users has one name for each kind of login.
var users = []string{"guest", "reader", "anonymous", "certified", "bearer"}

func (l *logins) secret(user string) string {
	if user == "bearer" {
		return l.token
	}
	return user
}
