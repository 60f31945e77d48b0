package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Client reads the files of o, which are all optional, once and returns a configuration for
// dialling. CA verifies the server.
func Client(o Options) (*tls.Config, error) {
	c, err := (&Source{opts: o}).read()
	if err != nil {
		return nil, err
	}
	config := &tls.Config{MinVersion: o.MinVersion}
	if o.CA != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(c.ca) {
			return nil, fmt.Errorf("%s.ca %q holds no certificate in PEM form", o.Field, o.CA)
		}
	}
	if o.Cert+o.Key != "" {
		pair, err := tls.X509KeyPair(c.cert, c.key)
		if err != nil {
			return nil, fmt.Errorf("%[1]s.cert and %[1]s.key: %w", o.Field, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
