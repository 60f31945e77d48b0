package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var suiteFillers = strings.NewReplacer("TLS_", "", "WITH_", "", "CBC_", "", "POLY1305_SHA256", "POLY1305", "_", "", "-", "")

// Suite finds a cipher suite by IANA's or OpenSSL's name. It returns nil for one that Go lacks, and
// for RC4 and 3DES.
func Suite(name string) *tls.CipherSuite {
	if name = strings.ToUpper(name); strings.HasPrefix(name, "AES") { // OpenSSL omits this key exchange
		name = "RSA-" + name
	}
	name = suiteFillers.Replace(name)
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if suiteFillers.Replace(s.Name) == name && !strings.Contains(name, "RC4") && !strings.Contains(name, "DES") {
			return s
		}
	}
	return nil
}

// restrict sets the versions and cipher suites of c. A version without a listed suite is left out.
// Go ignores the list for TLS 1.3 and prefers TLS_AES_128_GCM_SHA256, so that version needs this
// suite, and checkSuite refuses a handshake that has agreed on an unlisted one.
func (o *Options) restrict(c *tls.Config) error {
	c.MinVersion, c.MaxVersion = max(o.MinVersion, tls.VersionTLS12), o.MaxVersion
	if c.MaxVersion != 0 && c.MaxVersion < c.MinVersion {
		return fmt.Errorf("%s.max_version is below min_version", o.Field)
	}
	if len(o.Ciphers) == 0 {
		return nil
	}
	older := false
	for _, name := range o.Ciphers {
		s := Suite(name)
		if s == nil {
			return fmt.Errorf("%s.ciphers: %s is not available", o.Field, name)
		}
		c.CipherSuites, older = append(c.CipherSuites, s.ID), older || slices.Contains(s.SupportedVersions, tls.VersionTLS12)
	}
	if !older {
		c.MinVersion = tls.VersionTLS13
	}
	if !slices.Contains(c.CipherSuites, tls.TLS_AES_128_GCM_SHA256) {
		c.MaxVersion = tls.VersionTLS12
	}
	if c.MaxVersion != 0 && c.MaxVersion < c.MinVersion {
		return fmt.Errorf("%s.ciphers: no allowed version of TLS has a listed suite; TLS 1.3 needs TLS_AES_128_GCM_SHA256", o.Field)
	}
	return nil
}

func checkSuite(c *tls.Config, s *tls.ConnectionState) error {
	if c.CipherSuites != nil && !slices.Contains(c.CipherSuites, s.CipherSuite) {
		return errors.New("the cipher suite " + tls.CipherSuiteName(s.CipherSuite) + " is not listed")
	}
	return nil
}
