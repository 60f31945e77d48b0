package network

import "log/slog"

// Check loads and validates the files as Listen does. The error names the offending file.
func (o TLSOptions) Check() error {
	_, err := newCertificates(o, slog.New(slog.DiscardHandler))
	return err
}
