package certs

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestJoinedAndBrokenFiles(t *testing.T) {
	t.Parallel()
	dir, root, other := t.TempDir(), newHolder("root", nil), newHolder("other", nil)
	user, bom := newHolder("user", root), []byte("\xef\xbb\xbf")
	write := func(name string, parts ...[]byte) string {
		testmust.Succeed(t, os.WriteFile(filepath.Join(dir, name), slices.Concat(parts...), 0o600))
		return filepath.Join(dir, name)
	}
	wide := []byte("\xff\xfe" + strings.Join(strings.Split(strings.TrimSpace(string(other.pem())), ""), "\x00") + "\x00")
	own := write("own", bom, user.pem(), bom, asPEM("PRIVATE KEY", sure(x509.MarshalPKCS8PrivateKey(user.key))))
	s := sure(Load(Options{Cert: own, Key: own, CA: write("ca", bom, user.pem(), wide, bom, root.pem()), CRL: dir, CRLCheck: CheckBestEffort}))
	if n := len(certificates(s.current.Load().ca)); n != 3 {
		t.Errorf("%d authorities, want 3", n)
	}
	revoking := slices.Concat(bom, other.list(time.Hour), bom, root.list(time.Hour, user))
	for i, step := range []struct {
		file     string
		content  []byte
		revoked  bool
		problems int
	}{
		{"own", nil, false, 0},
		{"old.crl", other.list(-time.Hour), false, 1},
		{"empty.crl", nil, false, 2},
		{"new.crl", revoking, true, 1},
		{"new.crl", revoking[:len(revoking)-40], true, 2},
	} {
		write(step.file, step.content)
		s.checked = time.Time{}
		problems := s.ListProblems()
		err := s.opts.checkRevoked([]*x509.Certificate{user.cert, root.cert}, s.revoked.Load().lists)
		if strings.Contains(fmt.Sprint(err), "is revoked") != step.revoked || len(problems) != step.problems {
			t.Errorf("step %d: got %v and %v, want revoked %v and %d problems", i, err, problems, step.revoked, step.problems)
		}
	}
}
