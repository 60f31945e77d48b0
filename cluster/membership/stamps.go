package membership

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
)

// A node cannot see in its own files that they are an older copy, but the other nodes can. Whenever
// a node has written anything, it increases its stamp, syncs it, and only then tells the others,
// which remember it. A stamp that they remember and that the node cannot account for proves a
// rollback. A power cut cannot look like one, because it loses no synced stamp.

// stampRecord is the content of Options.StampFile.
type stampRecord struct {
	Own     uint64            `json:"own"`   // 0 if unknown: the file is new or was damaged
	Written int64             `json:"time"`  // of Own, in Unix seconds
	Peers   map[string]uint64 `json:"peers"` // the greatest stamp of each other node
	// Unfenced is set from the discovery of a rollback until the replicas have been fenced.
	Unfenced bool   `json:"unfenced,omitempty"`
	Checksum uint32 `json:"checksum"`
}

func (r stampRecord) sealed() stampRecord {
	r.Checksum = 0
	r.Checksum = durable.Checksum(r)
	return r
}

// stamps holds a stampRecord. It is safe for concurrent use.
type stamps struct {
	file   string
	clock  *clock.Clock
	found  stampRecord // at the start, without Peers
	unread error       // why the file could not be read; the node must then not start

	saving sync.Mutex // held by save
	mu     sync.Mutex // guards the rest; never held during I/O
	now    stampRecord
	dirty  bool   // now has changed since the last save
	synced uint64 // the stamp to tell; 0 until this process has saved one
	floor  uint64 // the greatest stamp of this node that another one has named
}

func loadStamps(file string, c *clock.Clock) *stamps {
	s := &stamps{file: file, clock: c}
	text, err := diskread.File(file) // without it nothing is known, which raises no alarm
	if diskread.OfDisk(err) {
		s.unread = err
	}
	// The file is overwritten in place, so the end of a longer record may follow.
	if json.NewDecoder(bytes.NewReader(text)).Decode(&s.now) != nil || s.now.sealed().Checksum != s.now.Checksum || s.now.Peers == nil {
		s.now = stampRecord{Peers: map[string]uint64{}}
	}
	s.found = s.now
	s.found.Peers = nil
	return s
}

func (s *stamps) edit(change func(*stampRecord)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.now)
	s.dirty = true
}

// read returns the stamp to tell, and stampRecord.Unfenced.
func (s *stamps) read() (own uint64, unfenced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.synced, s.now.Unfenced
}

// keepOnly forgets the stamps of all other nodes.
func (s *stamps) keepOnly(nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node := range s.now.Peers {
		if !slices.Contains(nodes, node) {
			delete(s.now.Peers, node)
			s.dirty = true
		}
	}
}

// pass makes the next stamp greater than a given one.
func (s *stamps) pass(stamp uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor = max(s.floor, stamp)
}

// remember returns the remembered stamp of a node, and replaces it by a greater one. It keeps one
// that the node cannot account for, because the node may miss the answer.
func (s *stamps) remember(node string, stamp, since uint64) (before uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if before = s.now.Peers[node]; before <= since && before < stamp {
		s.now.Peers[node], s.dirty = stamp, true
	}
	return before
}

// save writes the record if it has changed. If advance is set, it increases this node's stamp and
// syncs the file. The stamps of other nodes need no sync: forgetting one raises no alarm.
func (s *stamps) save(advance bool) error {
	if s.unread != nil {
		return s.unread
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	first := s.synced == 0
	if advance {
		now := s.clock.Time()
		// A process starts from the clock, and then counts more slowly than that. It thus passes all
		// stamps of a lost past, so that a node that was away does not report that past once more.
		if first {
			s.floor = max(s.floor, uint64(now.UnixMilli()))
		}
		s.now.Own, s.now.Written = max(s.now.Own, s.floor)+1, now.Unix()
	}
	r, due := s.now, s.dirty || advance
	r.Peers, s.dirty = maps.Clone(r.Peers), false
	s.mu.Unlock()
	if !due {
		return nil
	}
	err := s.write(r, advance)
	if err == nil && advance && first {
		err = durable.SyncDir(filepath.Dir(s.file))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty = s.dirty || err != nil; advance && err == nil {
		s.synced = r.Own
	}
	return err
}

// write overwrites the file in place, which takes one sync and works on a full disk. It fills whole
// sectors, so that the size rarely changes. A torn write shows in the checksum.
func (s *stamps) write(r stampRecord, sync bool) error {
	const sector = 512
	text, err := json.Marshal(r.sealed())
	if err != nil {
		return err
	}
	text = append(text, bytes.Repeat([]byte{' '}, sector-1-len(text)%sector)...)
	f, err := os.OpenFile(s.file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(append(text, '\n')); err == nil && sync {
		err = durable.SyncData(f) // Sync would also commit the file system's journal, and confirms wait behind that
	}
	return errors.Join(err, f.Close())
}
