package replica

import (
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/segment"
)

// BenchmarkStreamAppend appends blocks of 64 KiB to a group of one member on the real disk, until
// they are synced in the segments.
func BenchmarkStreamAppend(b *testing.B) {
	logger := slog.New(slog.DiscardHandler)
	disk, err := journal.Dir(b.TempDir(), 0)
	must(b, err)
	j, err := journal.Open(journal.Options{Disk: disk, Logger: logger})
	must(b, err)
	defer j.Close()
	_, line := raft.NewInmemTransport("n")
	g, err := Open(Options{ID: 1, Node: "n", Members: []raft.Server{{ID: "n", Address: "n"}}, Transport: line, Journal: j, Snapshots: disk,
		Streams: true, Segments: segment.Dir(b.TempDir()), Logger: logger})
	must(b, err)
	defer g.Close()
	r, err := g.awaitLead(b.Context())
	must(b, err)
	template, window := appendOp(0, 1, 64<<10, 0), make(chan answer, 32)
	b.SetBytes(64 << 10)
	b.ResetTimer()
	for offset := range uint64(b.N) {
		op := *template
		op.Desc.Base = offset
		if window <- submit(r, &op); len(window) == cap(window) {
			must(b, <-<-window)
		}
	}
	for len(window) > 0 {
		must(b, <-<-window)
	}
	must(b, g.raft.Snapshot().Error())
	b.StopTimer()
}
