package volume

import (
	"errors"
	"os"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestASparseCopyIsNoBallast(t *testing.T) {
	dir := t.TempDir()
	b := BallastOf(dir)
	err := b.Grow(mib)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	testmust.Succeed(t, errors.Join(err, os.Truncate(b.path, 0), os.Truncate(b.path, 2*mib)))
	if b = BallastOf(dir); b.Size() != 0 {
		t.Errorf("a hole counts as %d bytes", b.Size())
	}
	testmust.Succeed(t, b.Grow(mib))
	if got := BallastOf(dir).Size(); got != mib {
		t.Errorf("the next process finds %d bytes, want %d", got, mib)
	}
}
