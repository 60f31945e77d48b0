package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/folder"
	"github.com/brokerd/brokerd/internal/textfile"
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
	lists          []*revocationList // of the last version that could be read
	err            error             // why this one cannot
}

// findLists returns path, or the files of that directory.
func findLists(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	paths, err := folder.Match(path, "*")
	return slices.DeleteFunc(paths, func(p string) bool { return !listName.MatchString(p) }), err
}

// refresh reads the file if it has changed, or could not be opened. from is Options.CRL.
func (f *listFile) refresh(from string) {
	info, err := statFile(f.path, maxListFile)
	if err != nil {
		f.size, f.err = -1, err
		return
	}
	if f.size == info.Size() && f.modified == info.ModTime().UnixNano() && !errors.As(f.err, new(*fs.PathError)) {
		return
	}
	lists, err := readLists(from, f.path)
	if f.size, f.modified, f.err = info.Size(), info.ModTime().UnixNano(), err; err == nil {
		f.lists = lists
	}
}

// revocations is an immutable reading of Options.CRL.
type revocations struct {
	files      map[string]listFile
	lists      []*revocationList // of all files
	unreadable []error
}

// next reads each file on its own, so that a broken one delays no revocation in another.
func (r *revocations) next(o *Options) *revocations {
	if o.CRL == "" {
		return r
	}
	paths, err := findLists(o.CRL)
	if err != nil {
		return &revocations{r.files, r.lists, []error{fmt.Errorf("%s.crl: %w", o.Field, err)}}
	}
	next := &revocations{files: map[string]listFile{}}
	for _, path := range paths {
		f, known := r.files[path]
		if !known {
			f = listFile{path: path, size: -1}
		}
		if f.refresh(o.CRL); f.err != nil {
			next.unreadable = append(next.unreadable, fmt.Errorf("%s.crl: %w", o.Field, f.err))
		}
		next.files[path], next.lists = f, append(next.lists, f.lists...)
	}
	return next
}

// reloadLists does not depend on the other files. mu is held.
func (s *Source) reloadLists() {
	old := s.revoked.Load()
	next := old.next(&s.opts)
	s.revoked.Store(next)
	if next.unreadable != nil && fmt.Sprint(next.unreadable) != fmt.Sprint(old.unreadable) {
		s.log.Error("revocation lists cannot be read, their last good versions are kept", "cause", errors.Join(next.unreadable...))
	}
	if !slices.Equal(old.lists, next.lists) {
		s.log.Info("revocation lists reloaded", "section", s.opts.Field, "lists", len(next.lists))
	}
}

// ListProblems returns the revocation lists that cannot be read, or have expired without a successor.
func (s *Source) ListProblems() []error {
	s.latest()
	r, now := s.revoked.Load(), s.opts.now()
	problems := slices.Clone(r.unreadable)
	for _, l := range r.lists {
		replaces := func(m *revocationList) bool { return bytes.Equal(m.RawIssuer, l.RawIssuer) && m.vouches(now) }
		if l.expired(now) && !slices.ContainsFunc(r.lists, replaces) {
			problems = append(problems, fmt.Errorf("%s.crl: the revocation list of %q in %q expired at %s",
				s.opts.Field, l.Issuer, l.path, l.NextUpdate.UTC().Format(time.RFC3339)))
		}
	}
	return problems
}

type revocationList struct {
	*x509.RevocationList
	path    string
	serials map[string]bool
	signer  atomic.Pointer[x509.Certificate] // caches the check of the signature
}

// readLists reads a file in PEM or DER. In a directory, a .pem file may hold only certificates.
func readLists(from, path string) (lists []*revocationList, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text := textfile.PEM(data)
	var encoded [][]byte
	for b := range blocks(text, "CRL") {
		encoded = append(encoded, b.Bytes)
	}
	if bytes.Count(text, []byte("CRL-----")) > 2*len(encoded) { // the first and last line of each
		return nil, fmt.Errorf("%q has a damaged or incomplete revocation list", path)
	}
	if encoded == nil && (path == from || filepath.Ext(path) != ".pem" || certificates(text) == nil) {
		encoded = [][]byte{data}
	}
	for _, der := range encoded {
		l := &revocationList{path: path, serials: map[string]bool{}}
		if l.RevocationList, err = x509.ParseRevocationList(der); err != nil {
			return nil, fmt.Errorf("%q is no revocation list of version 2: %w", path, err)
		}
		for _, e := range l.RevokedCertificateEntries {
			l.serials[e.SerialNumber.String()] = true
		}
		lists = append(lists, l)
	}
	return lists, nil
}

func (l *revocationList) expired(now time.Time) bool {
	return !l.NextUpdate.IsZero() && !now.Before(l.NextUpdate)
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
	return !l.expired(now) &&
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
