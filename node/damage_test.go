package node_test

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// damageFiles writes over a part of all files of a pattern.
func damageFiles(t *testing.T, pattern string, from int64) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("files %s: %v, %v", pattern, names, err)
	}
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("damage"), from)
		}
		if err != nil || f.Close() != nil {
			t.Fatal(err)
		}
	}
}

// TestDamageHasRemedy damages what a node has of classic queues. The log and the doctor say what is
// lost, and the way out for a node in a cluster and for one that is alone.
func TestDamageHasRemedy(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	cfg := testnode.Config(t.TempDir(), func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
	open := func(to io.Writer) *Node {
		t.Helper()
		n, err := testnode.Open(Start, cfg, slog.New(slog.NewTextHandler(to, nil)))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	n := open(io.Discard)
	ch := newChannel(t, dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{}))
	ch.declare("classic", nil)
	ch.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
	ch.send("", "classic", nil, strings.Repeat("c", 1<<20), strings.Repeat("d", 1<<20)) // what is damaged is not the end of the file
	ch.send("", "quorum", nil, "q")
	if err := testnode.Close(n); err != nil {
		t.Fatal(err)
	}
	damageFiles(t, filepath.Join(MessagesDir(cfg.DataDir), "values", "*.vlog"), 100)

	var log bytes.Buffer
	n = open(&log)
	var found []finding
	testwait.Until(t, "what the doctor says of the store", func() bool {
		_, body := get(t, n, "/api/brokerd/doctor", "guest", "guest")
		var answer struct{ Findings []finding }
		if err := json.Unmarshal([]byte(body), &answer); err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		found = slices.DeleteFunc(answer.Findings, func(f finding) bool { return f.Check != "store" })
		return len(found) == 1
	})
	if err := testnode.Close(n); err != nil {
		t.Error(err)
	}
	for i, cause := range []string{"damaged places in files"} {
		f := found[i]
		if !strings.Contains(f.Evidence, cause) {
			t.Errorf("evidence is %q, want %q", f.Evidence, cause)
		}
		for _, part := range []string{"the disk has lost", "brokerctl backup restore"} {
			if !strings.Contains(f.Remedy, part) {
				t.Errorf("what to do about %q lacks %q: %s", f.Evidence, part, f.Remedy)
			}
		}
		if !strings.Contains(log.String(), f.Remedy) {
			t.Errorf("the log does not say what to do about %q", f.Evidence)
		}
	}
}

// finding is one of the doctor's.
type finding struct{ Check, Evidence, Remedy string }
