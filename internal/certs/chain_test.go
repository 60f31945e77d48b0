package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestMaxChain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	made, err := Create(Request{Dir: dir, Nodes: []string{"n"}, Valid: time.Hour})
	testmust.Succeed(t, err)
	trusting, err := Client(Options{CA: made.CA})
	testmust.Succeed(t, err)
	var chain tls.Certificate
	root := filepath.Join(dir, "root.pem")
	for length := range 4 {
		public, private, _ := ed25519.GenerateKey(nil)
		next := &x509.Certificate{Subject: pkix.Name{CommonName: fmt.Sprint(length)}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
		if length == 0 {
			chain = tls.Certificate{Leaf: next, PrivateKey: private}
		}
		der, err := x509.CreateCertificate(rand.Reader, next, chain.Leaf, public, chain.PrivateKey)
		testmust.Succeed(t, err)
		chain = tls.Certificate{Leaf: next, PrivateKey: private, Certificate: append([][]byte{der}, chain.Certificate...)}
		if length == 0 {
			testmust.Succeed(t, os.WriteFile(root, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
			continue
		}
		for limit := range 3 {
			s, err := Load(Options{Cert: made.Nodes[0].Cert, Key: made.Nodes[0].Key, CA: root, ClientAuth: tls.RequireAndVerifyClientCert, MaxChain: limit})
			testmust.Succeed(t, err)
			err = shakeHands(s, &tls.Config{RootCAs: trusting.RootCAs, ServerName: "n", Certificates: []tls.Certificate{chain}})
			if allowed := limit == 0 || length <= limit; allowed && err != nil || !allowed && !strings.Contains(fmt.Sprint(err), "intermediate") {
				t.Errorf("%d certificates with the limit %d: %v", length, limit, err)
			}
		}
	}
}

// shakeHands returns the server's error.
func shakeHands(s *Source, client *tls.Config) error {
	l, err := tls.Listen("tcp", "127.0.0.1:0", s.Config())
	if err != nil {
		return err
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return err
	}
	defer near.Close()
	go func() { _, _ = io.Copy(io.Discard, tls.Client(near, client)) }()
	far, err := l.Accept()
	if err != nil {
		return err
	}
	defer far.Close()
	return far.(*tls.Conn).Handshake()
}
