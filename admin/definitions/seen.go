package definitions

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A second import of a file would undo what operators have changed since the first. So the metadata
// has the digest of the last import, in meta.LoadedDefinitions. That goes from a primary to its
// standby, whose own file may differ. A cluster that has been a standby therefore also has the digest
// of its own file, which stays with it.
const ownDigest = meta.InternalPrefix + "_definitions_own"

// Digest identifies the content of a file or directory.
func Digest(path string) (string, error) {
	files, err := read(path)
	if err != nil {
		return "", err
	}
	return digestOf(files), nil
}

// Seen reports whether Load would skip the file with a digest.
func Seen(s *meta.State, digest string) bool {
	return digest == LastLoaded(s) || digest == storedDigest(s, ownDigest)
}

// LastLoaded returns the digest of the last import, or "".
func LastLoaded(s *meta.State) string { return storedDigest(s, meta.LoadedDefinitions) }

// RestoreLoaded takes over LastLoaded from a backup, unless this cluster has imported a file itself.
func RestoreLoaded(ctx context.Context, b *cluster.Broker, digest string) error {
	if LastLoaded(b.State()) != "" {
		return nil
	}
	return storeDigest(ctx, b, meta.LoadedDefinitions, digest)
}

// PassOver notes the file of a cluster that does not serve. The first one is never imported, because
// the primary's definitions replace it. A later one waits for a start as the primary, unless the
// other cluster has imported it.
func PassOver(ctx context.Context, b *cluster.Broker, digest string) error {
	s := b.State()
	own := storedDigest(s, ownDigest)
	if role := s.Pairing().Role; own == "" && (role == meta.Yielding || role == meta.Superseded) {
		own = LastLoaded(s) // it has copied nothing yet, so that import was its own
	}
	if own == "" || digest == LastLoaded(s) {
		own = digest
	}
	return storeDigest(ctx, b, ownDigest, own)
}

func noteLoaded(ctx context.Context, b *cluster.Broker, digest string) error {
	if err := storeDigest(ctx, b, meta.LoadedDefinitions, digest); err != nil {
		return err
	}
	return renewOwn(ctx, b, digest)
}

func renewOwn(ctx context.Context, b *cluster.Broker, digest string) error {
	if storedDigest(b.State(), ownDigest) == "" {
		return nil
	}
	return storeDigest(ctx, b, ownDigest, digest)
}

func storedDigest(s *meta.State, name string) string {
	var stored map[string]string
	if p := s.Parameter("", "", name); p == nil || json.Unmarshal(p.Value, &stored) != nil {
		return ""
	}
	return stored["sha256"]
}

func storeDigest(ctx context.Context, b *cluster.Broker, name, digest string) error {
	if storedDigest(b.State(), name) == digest {
		return nil
	}
	_, err := b.Admin().PutParameter(ctx, meta.Parameter{Name: name, Value: fmt.Appendf(nil, `{"sha256":%q}`, digest)})
	return err
}
