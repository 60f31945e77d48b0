package node

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testnode"
)

func TestStartFinishesInterruptedReset(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old, err := testnode.Open(Start, testnode.Config(dir), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(testnode.Close(old), os.WriteFile(eraseMark(dir), nil, 0o600), os.RemoveAll(metadataDir(dir))); err != nil {
		t.Fatal(err)
	}
	if n := testnode.Run(t, Start, testnode.Config(dir)); n.dir.NodeID() == old.dir.NodeID() {
		t.Error("the node has kept its id")
	}
	if _, err := os.Stat(eraseMark(dir)); err == nil {
		t.Error("the mark is left, so the next start would reset the node again")
	}
}
