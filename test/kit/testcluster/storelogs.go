package testcluster

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/store"
)

// Badger writes its two logs through memory maps, so the disk sees none of those writes. But it only
// appends, to files of zeros. What is unsynced is therefore all behind the end at the last sync.
// Badger syncs its tables and its manifest before it relies on them.
const (
	keyLog   = ".mem"
	valueLog = ".vlog"
)

// A syncedLog is one of Badger's logs at its last sync.
type syncedLog struct {
	file *os.File // tells it from a later file of the same name
	end  int64
}

// SyncStore is an edit that makes classic queues survive a PowerCut, as they do outside tests.
func SyncStore(c *config.Config) { c.Store.Sync = config.Default().Store.Sync }

// StoreSynced returns when the store has last made all its writes durable. It syncs acknowledgements
// only along with other writes, so a PowerCut may undo all since then.
func (n *Node) StoreSynced() time.Time {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	return n.disk.keysSynced
}

var _ store.Disk = (*process)(nil)

// SyncData implements store.Disk.
func (p *process) SyncData(f *os.File) (err error) {
	d, name, kind := &p.n.disk, p.cached(f.Name()).name, filepath.Ext(f.Name())
	d.mu.Lock()
	defer d.mu.Unlock()
	if !p.alive() || (kind != keyLog && kind != valueLog) {
		return nil
	}
	if kind == keyLog {
		d.keysSynced = time.Now()
	}
	log := d.logs[name]
	if log.file != f {
		log = syncedLog{f, logHeader}
	}
	log.end, err = logEnd(f, log.end)
	d.logs[name] = log
	return err
}

// logHeader is the length of what precedes the first entry of a log.
const logHeader = 20

// logEnd returns the end of the entries that begin at a position. Each has two bytes of flags, the
// lengths of its key and value and its expiry as varints, then both, and a checksum.
func logEnd(f *os.File, at int64) (int64, error) {
	for {
		var head [2 + 3*binary.MaxVarintLen64]byte
		if _, err := f.ReadAt(head[:], at); err == io.EOF {
			return at, nil
		} else if err != nil {
			return at, err
		}
		var fields [3]uint32
		length := 2
		for i := range fields {
			v, n := binary.Uvarint(head[length:])
			fields[i], length = uint32(v), length+max(n, 0)
		}
		if fields[0] == 0 {
			return at, nil
		}
		at += int64(length) + int64(fields[0]) + int64(fields[1]) + crc32.Size
	}
}

// noteUnsyncedLog adds the sectors behind the synced end of a log to d.durable. mu is held.
func (d *disk) noteUnsyncedLog(dir, name string) error {
	path := filepath.Join(dir, name)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	siblings, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	for _, e := range siblings {
		if filepath.Ext(e.Name()) == valueLog && e.Name() > filepath.Base(name) {
			return nil // Badger has synced it before it began the next
		}
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	end, err := logEnd(f, logHeader)
	end = min(end, info.Size()) // an earlier power cut may have torn a length
	d.durable[name] = map[int64][]byte{}
	for at := d.logs[name].end; at < end; {
		next := min(at/sector*sector+sector, end)
		d.durable[name][at] = make([]byte, next-at)
		at = next
	}
	return err
}
