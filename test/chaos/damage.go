//go:build linux

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/store/volume"
)

// withoutIntact is how long a damaged node and one that is behind are left alone: enough for them
// to elect a leader, if they can.
const withoutIntact = 8 * time.Second

// damage harms one to three files in the directory that f names. The node is down.
func (n *nemesis) damage(f Fault) error {
	victim, rng := n.nodes[f.Node], newSource(uint64(f.At), 'd')
	victim.damaged.Store(true)
	var files []string
	err := filepath.WalkDir(filepath.Join(victim.dataDir(), f.Files), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Name() == volume.BallastDir { // it holds no data
			return fs.SkipDir
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		files = append(files, path)
		switch filepath.Ext(path) {
		case ".journal", ".vlog", ".db": // most of the data
			files = append(files, path, path)
		}
		return nil
	})
	for range min(1+rng.IntN(3), len(files)) {
		path := files[rng.IntN(len(files))]
		did, failed := harm(path, rng)
		err = errors.Join(err, failed)
		n.say(did + " " + path)
	}
	return err
}

// harm truncates a file, zeroes a part of it or flips a bit, half of the time near the end of its
// content. It returns what it did.
func harm(path string, rng source) (did string, err error) {
	b, err := os.ReadFile(path)
	used := len(bytes.TrimRight(b, "\x00"))
	if err != nil || used == 0 {
		return "spared", err
	}
	at := rng.IntN(used)
	if rng.IntN(2) == 0 {
		at = used - 1 - rng.IntN(min(used, 16<<10))
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	switch rng.IntN(4) {
	case 0:
		did, err = "truncated", f.Truncate(int64(at))
	case 1:
		did = "zeroed the rest"
		_, err = f.WriteAt(make([]byte, used-at), int64(at))
	case 2:
		did = "zeroed a block"
		_, err = f.WriteAt(make([]byte, min(used-at, 4<<10)), int64(at))
	default:
		did = "flipped a bit"
		_, err = f.WriteAt([]byte{b[at] ^ 1<<rng.IntN(8)}, int64(at))
	}
	return fmt.Sprintf("%s at %d of %d:", did, at, used), errors.Join(err, f.Close())
}

// damageBehind ends a DamageBehind: only the third node has everything, and it comes back last.
func (n *nemesis) damageBehind(f Fault) error {
	n.killAll()
	err := errors.Join(n.damage(f), n.nodes[f.Node].Start(), n.nodes[f.Other].Start())
	time.Sleep(withoutIntact)
	for i, node := range n.nodes {
		if i != f.Node && i != f.Other {
			err = errors.Join(err, node.Start())
		}
	}
	return err
}

// awaitRepair waits until what an earlier fault has destroyed is repaired, so that only one disk is
// bad at a time.
func (n *nemesis) awaitRepair(ctx context.Context) error {
	if !n.destroyed {
		n.destroyed = true
		return nil
	}
	return awaitHealth(ctx, n.nodes, n.stable, false)
}
