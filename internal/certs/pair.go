package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/youmark/pkcs8"
)

// KeyPair is tls.X509KeyPair for a key that may be encrypted. It completes the chain with the
// intermediates among the authorities, so that a peer needs only the root.
func KeyPair(cert, key, authorities []byte, password string) (tls.Certificate, error) {
	key, err := decrypt(key, password)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, err
	}
	chain := certificates(cert)
	for _, c := range complete(chain, certificates(authorities))[len(chain):] {
		if !isRoot(c) {
			pair.Certificate = append(pair.Certificate, c.Raw)
		}
	}
	return pair, nil
}

// blocks yields the PEM blocks whose type ends in kind.
func blocks(text []byte, kind string) iter.Seq[*pem.Block] {
	return func(yield func(*pem.Block) bool) {
		for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
			if strings.HasSuffix(b.Type, kind) && !yield(b) {
				return
			}
		}
	}
}

// certificates skips what does not parse, as x509.CertPool does.
func certificates(text []byte) (list []*x509.Certificate) {
	for b := range blocks(text, "CERTIFICATE") {
		if c, err := x509.ParseCertificate(b.Bytes); err == nil {
			list = append(list, c)
		}
	}
	return list
}

func isRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

// complete extends a chain, which must not be empty, as far towards its root as the authorities
// reach. Of an authority that was renewed it takes the certificate that lasts longest.
func complete(chain, authorities []*x509.Certificate) []*x509.Certificate {
	for last := chain[len(chain)-1]; !isRoot(last); {
		var issuer *x509.Certificate
		for _, c := range authorities {
			if bytes.Equal(c.RawSubject, last.RawIssuer) && (issuer == nil || c.NotAfter.After(issuer.NotAfter)) && last.CheckSignatureFrom(c) == nil {
				issuer = c
			}
		}
		if issuer == nil || slices.ContainsFunc(chain, issuer.Equal) {
			break
		}
		chain, last = append(slices.Clip(chain), issuer), issuer
	}
	return chain
}

// decrypt returns PEM with the first key of text in plain.
func decrypt(text []byte, password string) ([]byte, error) {
	for b := range blocks(text, "PRIVATE KEY") {
		if b.Headers["DEK-Info"] == "" && b.Type != "ENCRYPTED PRIVATE KEY" {
			break
		}
		if password == "" {
			return nil, errors.New("the key is encrypted, and no password is set")
		}
		der, err := decryptBlock(b, []byte(password))
		if err != nil {
			return nil, fmt.Errorf("the key cannot be decrypted: %w; check the password, or convert the key with openssl pkcs8 -topk8 -v2 aes256", err)
		}
		return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
	}
	return text, nil
}

func decryptBlock(b *pem.Block, password []byte) (_ []byte, err error) {
	if b.Headers["DEK-Info"] != "" {
		//lint:ignore SA1019 OpenSSL 1 writes this format, and a local file offers no padding oracle.
		return x509.DecryptPEMBlock(b, password)
	}
	defer func() {
		if recover() != nil { // the library does not check the lengths that it gives to the cipher
			err = errors.New("it is malformed")
		}
	}()
	key, err := pkcs8.ParsePKCS8PrivateKey(b.Bytes, password)
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}
