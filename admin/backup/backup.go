package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// ErrDamaged reports that a backup is corrupt or incomplete.
var ErrDamaged = errors.New("damaged")

// A backup has the lowest format that can hold it, so that older releases read it if they can.
const (
	formatPlain     = 1
	formatEnvelopes = 2 // some records have an envelope
	formatStreams   = 3 // some queues are streams
)

// Names of files in a backup.
const (
	definitionsFile = "definitions.json"
	queuesFile      = "queues.jsonl"
	infoFile        = "backup.json"
	sumsFile        = "SHA256SUMS"
	messagesDir     = "messages"
)

// Info describes a backup.
type Info struct {
	Format   int       `json:"format"`
	ID       string    `json:"id"`
	Created  time.Time `json:"created"`                  // for a standby, the instant of its copy
	VHost    string    `json:"vhost,omitempty"`          // empty for the whole cluster
	Settings *Settings `json:"vhost_settings,omitempty"` // of VHost
	Since    string    `json:"since,omitempty"`          // ID of an incremental backup's base
	Queues   int       `json:"queues"`                   // includes the stores of exchanges
	Messages uint64    `json:"messages"`
	Lost     uint64    `json:"lost,omitempty"` // messages damaged in the cluster
	// Incomplete says that messages may be missing: those of Unread, or any if the cluster was not the
	// primary of its pair and had no complete copy.
	Incomplete bool `json:"incomplete,omitempty"`
	// Unread are the queues of which the backup has only the definitions, or lacks the latest dead letters.
	Unread []Unread `json:"unread,omitempty"`
	Origin Origin   `json:"origin,omitzero"`
	// Behaviour is the release whose behaviour the cluster had, if it could tell.
	Behaviour string `json:"behaviour,omitempty"`
	// LacksEarlyChanges is as in adminv1.UpgradeStatus. It has a meaning only with a Behaviour.
	LacksEarlyChanges bool `json:"lacks_early_changes,omitempty"`
	// LoadedDefinitions is the digest in meta.LoadedDefinitions, if there is one.
	LoadedDefinitions string `json:"loaded_definitions,omitempty"`
	// Rabbit43 says that the amqp.version of the node that was asked was 4.3 or later.
	Rabbit43 bool `json:"rabbitmq_4_3,omitempty"`

	// Check is set only in the result of a creation. A backup with failures is saved, but lacks something.
	Check *adminv1.Check `json:"-"`
}

// Settings are the properties of a vhost.
type Settings struct {
	Description      string   `json:"description,omitempty"`
	Tags             []string `json:"tags,omitempty"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"`
	Protected        bool     `json:"protected_from_deletion,omitempty"`
	MergePolicies    bool     `json:"merge_policies,omitempty"`
}

// Queue is a saved queue. A name that begins with "amq." belongs to an exchange's store.
type Queue struct {
	ID       uint64    `json:"id"`
	VHost    string    `json:"vhost"`
	Name     string    `json:"name"`
	Moment   time.Time `json:"moment"` // time of the snapshot
	Messages uint64    `json:"messages"`
	Lost     uint64    `json:"lost,omitempty"`
	Present  []byte    `json:"present,omitempty"` // see the package comment
	Held     []byte    `json:"held,omitempty"`    // see the package comment
	Keys     []byte    `json:"keys,omitzero"`     // see the package comment; empty differs from nil
	Parts    []Part    `json:"parts,omitempty"`   // where its blocks are, in order
	Next     []uint64  `json:"next,omitempty"`    // for the next incremental backup
	Epoch    string    `json:"epoch,omitempty"`
	Paused   bool      `json:"paused,omitempty"`

	// See the package comment.
	Corrections []byte            `json:"corrections,omitempty"`
	Annotations map[uint64][]byte `json:"annotations,omitempty"`
	UndoGuard   uint32            `json:"undo_guard_seconds,omitempty"`

	Stream *adminv1.SavedStream `json:"stream,omitempty"` // nil for other queues

	transit *adminv1.Transit // only while the backup is made
}

// Part is a run of blocks in a file of messages.
type Part struct {
	File string `json:"file"`
	At   int64  `json:"at"`
	Size int64  `json:"size"`
	// First and Last are the lowest and the highest offset in it.
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// Backup is a finished backup. It is safe for concurrent use.
type Backup struct {
	Info   Info
	source Source
	sums   map[string]string   // by name of the file
	queues atomic.Pointer[int] // the result of CountQueues, once Verify has found it
}

// Open is OpenIn for a directory.
func Open(dir string) (*Backup, error) { return OpenIn(Dir(dir)) }

// OpenIn reads a backup's description. The error wraps ErrDamaged if the files are corrupt.
func OpenIn(source Source) (*Backup, error) {
	b := &Backup{source: source}
	data, err := b.read(sumsFile)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := source.List(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: %s has no %s, so it is no backup or was not finished", ErrDamaged, source, sumsFile)
	}
	if err != nil {
		return nil, err
	}
	if b.sums, err = readSums(data); err != nil {
		return nil, err
	}
	for _, name := range []string{definitionsFile, queuesFile, infoFile} {
		if b.sums[name] == "" {
			return nil, fmt.Errorf("%w: %s does not name %s", ErrDamaged, sumsFile, name)
		}
	}
	err = b.check(context.Background(), infoFile, func(r io.Reader) error {
		if err := json.NewDecoder(r).Decode(&b.Info); err != nil {
			return damage(infoFile, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if b.Info.Format < formatPlain || b.Info.Format > formatStreams {
		return nil, fmt.Errorf("%s has format %d, this program reads 1 to %d: use a newer one", source, b.Info.Format, formatStreams)
	}
	return b, nil
}

func readSums(data []byte) (map[string]string, error) {
	sums := make(map[string]string)
	for i, line := range strings.Split(strings.TrimSuffix(string(data), "\n"), "\n") {
		sum, name, ok := strings.Cut(line, "  ")
		if raw, err := hex.DecodeString(sum); !ok || err != nil || len(raw) != sha256.Size || !filepath.IsLocal(name) {
			return nil, fmt.Errorf("%w: line %d of %s is no checksum", ErrDamaged, i+1, sumsFile)
		}
		sums[name] = sum
	}
	return sums, nil
}

// Definitions returns RabbitMQ's definitions.
func (b *Backup) Definitions() ([]byte, error) {
	return b.read(definitionsFile)
}

// Queues calls visit for each queue, in the order in which they were saved.
func (b *Backup) Queues(visit func(*Queue) error) error {
	f, err := b.open(queuesFile)
	if err != nil {
		return err
	}
	defer f.Close()
	return readQueues(f, visit)
}

func readQueues(r io.Reader, visit func(*Queue) error) error {
	lines := json.NewDecoder(bufio.NewReaderSize(r, 1<<16))
	for {
		q := &Queue{}
		if err := lines.Decode(q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return damage(queuesFile, err)
		}
		if err := visit(q); err != nil {
			return err
		}
	}
}

// CountQueues returns the number of queues, without the stores of exchanges.
func (b *Backup) CountQueues() (n int, err error) {
	if known := b.queues.Load(); known != nil {
		return *known, nil
	}
	err = b.Queues(func(q *Queue) error {
		n += countQueue(q.Name)
		return nil
	})
	return n, err
}

// countQueue returns 1 for a queue, and 0 for one in which an exchange keeps messages.
func countQueue(name string) int {
	if strings.HasPrefix(name, "amq.") {
		return 0
	}
	return 1
}

// messages visits the records in q's snapshot, in order. Each is valid only during the call.
func (b *Backup) messages(q *Queue, visit func(Run, []byte) error) error {
	there, err := newPresence(q)
	if err != nil {
		return fmt.Errorf("queue '%s' in vhost '%s': %w", q.Name, q.VHost, err)
	}
	return b.blocks(q, func(_ []byte, h block.Header, records []byte) error {
		for i := range uint64(h.Count) {
			record := records[:block.RecordLen(records)]
			records = records[len(record):]
			run, ok, err := there.at(h.Base + i)
			if ok {
				err = visit(run, annotated(record, q.Annotations[h.Base+i]))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// annotated returns a record as a consumer would get it. annotations may be nil.
func annotated(record, annotations []byte) []byte {
	if annotations == nil {
		return record
	}
	var r block.Record
	if _, err := block.Parse(record, nil, &r); err != nil {
		return record // the broker refuses it
	}
	convert.Annotate(&r, annotations)
	return block.AppendRecord(nil, &r)
}

// blockVisitor receives the results of Blocks.Next.
type blockVisitor func(stored []byte, h block.Header, records []byte) error

// blocks visits the blocks in all parts of q.
func (b *Backup) blocks(q *Queue, visit blockVisitor) error {
	for _, p := range q.Parts {
		if err := b.part(p, visit); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s', %s: %w", q.Name, q.VHost, p.File, err)
		}
	}
	return nil
}

func (b *Backup) part(p Part, visit blockVisitor) error {
	f, err := b.source.Read(p.File, p.At, p.Size)
	if err != nil {
		return err
	}
	defer f.Close()
	return readBlocks(bufio.NewReaderSize(f, 1<<16), visit)
}

func readBlocks(r io.Reader, visit blockVisitor) error {
	for blocks := NewBlocks(r); ; {
		stored, h, records, err := blocks.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = visit(stored, h, records)
		}
		if err != nil {
			return err
		}
	}
}

// toEnd is a size that reaches the end of any file.
const toEnd = 1 << 62

func (b *Backup) open(name string) (io.ReadCloser, error) { return b.source.Read(name, 0, toEnd) }

func (b *Backup) read(name string) ([]byte, error) {
	f, err := b.open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// damage wraps the error of a parser in ErrDamaged, unless its input could not be read.
func damage(what string, err error) error {
	if errors.As(err, new(*fs.PathError)) {
		return err
	}
	return fmt.Errorf("%w: %s: %w", ErrDamaged, what, err)
}
