package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Client reads the files of o, which are all optional, once and returns a configuration for
// dialling. CA verifies the server, or else the system's authorities, or else built-in ones.
func Client(o Options) (*tls.Config, error) {
	c, err := (&Source{opts: o}).read()
	if err != nil {
		return nil, err
	}
	config := new(tls.Config)
	if err := o.restrict(config); err != nil {
		return nil, err
	}
	config.VerifyConnection = func(s tls.ConnectionState) error { return checkSuite(config, &s) }
	if o.CA != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(c.ca) {
			return nil, fmt.Errorf("%s.ca %q holds no certificate in PEM form", o.Field, o.CA)
		}
	} else {
		config.RootCAs = Authorities()
	}
	if o.Cert+o.Key != "" {
		pair, err := KeyPair(c.cert, c.key, c.ca, o.Password)
		if err != nil {
			return nil, fmt.Errorf("%[1]s.cert and %[1]s.key: %w", o.Field, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// Authorities returns the system's certificate authorities, or else built-in ones. Callers share
// the pool and must not change it.
var Authorities = sync.OnceValue(func() *x509.CertPool {
	system, _ := x509.SystemCertPool() // after an error it is nil, and dialling reports that
	return orBuiltIn(system)
})

// orBuiltIn replaces an empty pool, as in an image without a base, by Mozilla's authorities.
// Importing package fallback would instead parse them at each start of the program.
func orBuiltIn(system *x509.CertPool) *x509.CertPool {
	pool := x509.NewCertPool()
	if !pool.Equal(system) {
		return system
	}
	for root := range bundle.Roots() {
		if c, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(c, root.Constraint)
		}
	}
	return pool
}
