package meta

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLeaderWithFullDisk fills the disk of the leader to the last byte. A client that proposes
// through another member does not notice: that has another leader at once.
func TestLeaderWithFullDisk(t *testing.T) {
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=8m"); err != nil {
		t.Skipf("a file system to fill cannot be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	net := newPatientCluster(t, func(o *Options) {
		if o.NodeID == "n1" {
			o.Dir = filepath.Join(disk, "n1")
		}
	})
	t.Cleanup(func() { // the leader last: another one would not get to lead any more, and be slow to stop
		lead := net.leader()
		for _, g := range net.running() {
			if g != lead {
				net.stop(g.opts.NodeID)
			}
		}
	})
	ballast, err := os.Create(filepath.Join(disk, "ballast"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(ballast.Close(), os.Remove(ballast.Name())); err != nil {
			t.Error(err)
		}
	}()
	for err == nil {
		_, err = ballast.Write(make([]byte, 4096))
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	for _, id := range []string{"n2", "n3"} {
		v := VHost{Name: id, Description: strings.Repeat("long ", 50_000)} // needs room in the log
		if _, err := net.group(id).Propose(timeout(t, long/2), PutVHost{v}); err != nil {
			t.Errorf("proposal of %s: %v", id, err)
		}
	}
	if net.group("n1").IsLeader() {
		t.Error("the member with the full disk leads")
	}
}
