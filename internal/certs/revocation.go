package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/folder"
)

// CRLCheck says which certificates of a client need a current revocation list of their issuer.
type CRLCheck string

// A listed certificate is refused in every mode.
const (
	CheckChain      CRLCheck = "chain"       // all but the root; the default
	CheckPeer       CRLCheck = "peer"        // the client's own
	CheckBestEffort CRLCheck = "best_effort" // none
)

// maxListFile bounds a file of revocation lists in bytes.
const maxListFile = 64 << 20

var (
	// listName matches the files of a directory that may hold lists. openssl rehash writes HASH.r0.
	listName       = regexp.MustCompile(`\.(crl|pem|r\d+)$`)
	deltaIndicator = asn1.ObjectIdentifier{2, 5, 29, 27}
)

// listFile is a version of a file. Lists are too large to compare by content.
type listFile struct {
	path           string
	size, modified int64
}

// findLists returns path, or the files of that directory.
func findLists(path string) (files []listFile, err error) {
	paths := []string{path}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if paths, err = folder.Match(path, "*"); err != nil {
			return nil, err
		}
		paths = slices.DeleteFunc(paths, func(p string) bool { return !listName.MatchString(p) })
	}
	for _, p := range paths {
		info, err := statFile(p, maxListFile)
		if err != nil {
			return nil, err
		}
		files = append(files, listFile{p, info.Size(), info.ModTime().UnixNano()})
	}
	return files, nil
}

type revocationList struct {
	*x509.RevocationList
	serials map[string]bool
	signer  atomic.Pointer[x509.Certificate] // caches the check of the signature
}

// readLists reads files in PEM or DER. In a directory, a .pem file may hold only certificates.
func readLists(from string, files []listFile) (lists []*revocationList, _ error) {
	for _, f := range files {
		data, err := os.ReadFile(f.path)
		if err != nil {
			return nil, err
		}
		var encoded [][]byte
		for b := range blocks(data, "CRL") {
			encoded = append(encoded, b.Bytes)
		}
		if encoded == nil && (f.path == from || filepath.Ext(f.path) != ".pem" || certificates(data) == nil) {
			encoded = [][]byte{data}
		}
		for _, der := range encoded {
			l := &revocationList{serials: map[string]bool{}}
			if l.RevocationList, err = x509.ParseRevocationList(der); err != nil {
				return nil, fmt.Errorf("%q is no revocation list of version 2: %w", f.path, err)
			}
			for _, e := range l.RevokedCertificateEntries {
				l.serials[e.SerialNumber.String()] = true
			}
			lists = append(lists, l)
		}
	}
	return lists, nil
}

func (l *revocationList) isFrom(issuer *x509.Certificate) bool {
	if issuer.Equal(l.signer.Load()) {
		return true
	}
	if !bytes.Equal(l.RawIssuer, issuer.RawSubject) || l.CheckSignatureFrom(issuer) != nil {
		return false
	}
	l.signer.Store(issuer)
	return true
}

// vouches reports whether a certificate that l does not have can count as valid.
func (l *revocationList) vouches(now time.Time) bool {
	return (l.NextUpdate.IsZero() || now.Before(l.NextUpdate)) &&
		!slices.ContainsFunc(l.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(deltaIndicator) })
}

// checkRevoked checks a verified chain.
func (o *Options) checkRevoked(chain []*x509.Certificate, lists []*revocationList) error {
	for i, c := range chain[:len(chain)-1] {
		good := o.CRLCheck == CheckBestEffort || o.CRLCheck == CheckPeer && i > 0
		for _, l := range lists {
			if !l.isFrom(chain[i+1]) {
				continue
			}
			if l.serials[c.SerialNumber.String()] {
				return fmt.Errorf("the certificate of %q is revoked", c.Subject)
			}
			good = good || l.vouches(o.now())
		}
		if !good {
			return fmt.Errorf("%s.crl has no current revocation list of %q", o.Field, c.Issuer)
		}
	}
	return nil
}
