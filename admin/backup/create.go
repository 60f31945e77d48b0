package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// CreateOptions configure a backup. The zero value makes a full backup of the cluster.
type CreateOptions struct {
	VHost string // the only one to save, empty for all
	// Since is the base of an incremental backup of the same cluster. CreateTar refuses it.
	Since *Backup
	// Rate limits bytes per second, 0 for no limit. It is exceeded to outrun a growing queue.
	Rate     int64
	Progress func(Progress) // may be nil
	Warn     func(string)   // reports omissions and waits; may be nil
	// AllowIncomplete saves the other queues if some cannot be read. The caller must check Info.Failure.
	AllowIncomplete bool
}

// Progress is how far a backup or a restore is.
type Progress struct {
	Queues, Total int // done and total, as CountQueues counts them
	Messages      uint64
	Earlier       uint64 // those of Messages that an earlier run had restored
	Bytes         int64  // of messages, including overhead
}

// fileSize is the size in bytes at which a message file is full.
const fileSize = 16 << 20

// moveTime is how long to wait for a queue that is moving, or whose node is restarting.
const moveTime = time.Minute

// creation is a backup that is being made.
type creation struct {
	client   adminv1.BackupServiceClient
	opts     CreateOptions
	files    *files
	info     Info
	index    *file
	messages *file // nil: the next block needs a new one
	number   int   // of files of messages
	before   map[uint64]*Queue
	linked   map[string]bool // files shared with the base backup
	former   []*adminv1.SavedFormerArguments
	pace     func(bytes int) error
	progress Progress
	patience time.Duration // for the next queue that is unavailable
	copied   time.Time     // the instant of a standby's copy; zero for a cluster that serves
	report   check.Report
}

// Create is CreateIn for a directory.
func Create(ctx context.Context, conn grpc.ClientConnInterface, dir string, o CreateOptions) (Info, error) {
	return CreateIn(ctx, conn, Dir(dir), o)
}

// CreateIn writes a backup to a folder, which must be empty, missing, or hold an unfinished backup.
// It then reads all of it back. It tries to remove a backup that has failed or is damaged.
func CreateIn(ctx context.Context, conn grpc.ClientConnInterface, to Folder, o CreateOptions) (Info, error) {
	if err := clearLeftover(to, o.Warn); err != nil {
		return Info{}, err
	}
	info, err := create(ctx, conn, &files{to: to}, o)
	if err != nil {
		if names, err := to.List(); err == nil && !slices.Contains(names, sumsFile) { // another backup may have finished there
			_ = to.Remove(sumsFile) // the next run deletes what stays
		}
		return info, err
	}
	return info, readBack(ctx, to)
}

// readBack verifies a new backup as a restore would. A damaged one must not count in a series.
func readBack(ctx context.Context, from Folder) error {
	b, err := OpenIn(from)
	if err == nil {
		err = b.Verify(ctx, func(int, int) {})
	}
	if errors.Is(err, ErrDamaged) {
		err = errors.Join(err, from.Remove(sumsFile))
	}
	if err != nil {
		return fmt.Errorf("the new backup cannot be read back: %w", err)
	}
	return nil
}

func create(ctx context.Context, conn grpc.ClientConnInterface, f *files, o CreateOptions) (Info, error) {
	now := time.Now().UTC()
	random := make([]byte, 4)
	_, _ = rand.Read(random) // it never fails
	c := &creation{client: adminv1.NewBackupServiceClient(conn), opts: o, files: f, linked: make(map[string]bool), pace: pacer(ctx, o.Rate),
		patience: moveTime, info: Info{Format: formatPlain, ID: now.Format("20060102T150405Z") + "-" + hex.EncodeToString(random), Created: now, VHost: o.VHost}}
	err := c.settings(ctx, conn)
	if err == nil {
		c.info.Rabbit43 = follows43(ctx, conn)
		err = c.identify(ctx, conn)
	}
	if err == nil {
		err = c.date(ctx, conn)
	}
	if err == nil {
		err = c.run(ctx)
	}
	c.index.abandon()
	c.messages.abandon()
	c.info.Check = c.report.Proto()
	return c.info, err
}

// pacer returns a function that limits work to rate bytes a second, and fails once ctx has ended.
// Callers must return that error: a context derived from ctx may not have one yet.
func pacer(ctx context.Context, rate int64) func(bytes int) error {
	pace := tasks.Pace(ctx.Done(), rate, tasks.PaceAhead)
	return func(bytes int) error {
		pace(bytes)
		return context.Cause(ctx)
	}
}

// settings notes the settings of the vhost if only one is saved.
func (c *creation) settings(ctx context.Context, conn grpc.ClientConnInterface) error {
	if c.opts.VHost == "" {
		return nil
	}
	r, err := adminv1.NewVHostServiceClient(conn).GetVHost(ctx, &adminv1.GetVHostRequest{Name: c.opts.VHost, LocalOnly: true})
	if err != nil {
		return err
	}
	v := r.GetVhost()
	c.info.Settings = &Settings{Description: v.GetDescription(), Tags: v.GetTags(), DefaultQueueType: v.GetDefaultQueueType(), Protected: v.GetProtected(),
		MergePolicies: v.GetMergePolicies()}
	return nil
}

func (c *creation) run(ctx context.Context) error {
	if err := c.readSince(); err != nil {
		return err
	}
	definitions, queues, err := c.list(ctx)
	if err != nil {
		return err
	}
	if base := c.opts.Since; base != nil {
		c.info.Origin.inherit(base.Info.Origin)
	}
	if c.index, err = c.files.create(queuesFile); err != nil {
		return err
	}
	lines := json.NewEncoder(c.index)
	for _, q := range queues {
		c.progress.Total += countQueue(q.GetName())
	}
	for len(queues) > 0 {
		n := 1
		for n < len(queues) && queues[0].GetPassesOn() && queues[n].GetPassesOn() {
			n++
		}
		list, err := c.saveTogether(ctx, queues[:n])
		if err != nil {
			return err
		}
		for _, saved := range list {
			c.info.Queues++
			c.info.Messages += saved.Messages
			c.info.Lost += saved.Lost
			if saved.Lost > 0 {
				c.report.Failf("the backup is saved, but lacks %d messages of %v, which is damaged in the cluster",
					saved.Lost, check.Queue(saved.VHost, saved.Name))
			}
			if err := lines.Encode(saved); err != nil {
				return err
			}
		}
		queues = queues[n:]
	}
	if err := c.endMessages(); err != nil {
		return err
	}
	index := c.index
	c.index = nil
	if err := index.finish(); err != nil {
		return err
	}
	if err := c.files.write(definitionsFile, bytes.NewReader(definitions)); err != nil {
		return err
	}
	if err := c.writeFormer(); err != nil {
		return err
	}
	info, err := json.MarshalIndent(c.info, "", "  ")
	if err != nil {
		return err
	}
	if err := c.files.write(infoFile, bytes.NewReader(append(info, '\n'))); err != nil {
		return err
	}
	return c.files.finish(ctx)
}

// saveTogether saves one queue, or all that pass messages on.
func (c *creation) saveTogether(ctx context.Context, queues []*adminv1.BackupQueue) (list []*Queue, _ error) {
	for _, q := range queues {
		saved, err := c.savePatiently(ctx, q, c.before[q.GetId()])
		if err != nil {
			return nil, err
		}
		if c.progress.Queues += countQueue(q.GetName()); saved != nil {
			list = append(list, saved)
		}
		c.tell()
	}
	if len(queues) == 1 {
		return list, nil
	}
	return list, c.catchUp(ctx, list)
}

// savePatiently is save with retries. It returns nil for a queue that the backup goes without.
func (c *creation) savePatiently(ctx context.Context, q *adminv1.BackupQueue, before *Queue) (saved *Queue, _ error) {
	err := retry(ctx, c.patience, c.opts.Warn, func() (_ int64, err error) {
		had := c.progress.Bytes
		saved, err = c.save(ctx, q, before)
		return c.progress.Bytes - had, err
	})
	switch exchange, keys := keysOf(q.GetName()); {
	case err == nil:
		return saved, nil
	case status.Code(err) == codes.NotFound: // it was deleted meanwhile
	case keys && status.Code(err) == codes.Unavailable: // the messages matter more
		c.warn("the deduplication keys of exchange '%s' in vhost '%s' are not saved: %s", exchange, q.GetVhost(), status.Convert(err).Message())
	case c.goWithout(q.GetVhost(), q.GetName(), err):
	default:
		return nil, fmt.Errorf("queue '%s' in vhost '%s': %w", q.GetName(), q.GetVhost(), err)
	}
	return nil, nil
}

func (c *creation) warn(format string, args ...any) {
	if c.opts.Warn != nil {
		c.opts.Warn(fmt.Sprintf(format, args...))
	}
}

func (c *creation) tell() {
	if c.opts.Progress != nil {
		c.opts.Progress(c.progress)
	}
}

func (c *creation) readSince() error {
	b := c.opts.Since
	if b == nil {
		return nil
	}
	c.info.Since = b.Info.ID
	c.before = make(map[uint64]*Queue)
	return b.Queues(func(q *Queue) error {
		q.Present, q.Held, q.Keys = nil, nil, nil
		q.Corrections, q.Annotations = nil, nil
		if q.Stream != nil {
			q.Stream = &adminv1.SavedStream{FirstOffset: q.Stream.GetFirstOffset()}
		}
		c.before[q.ID] = q
		return nil
	})
}

// list returns the definitions and the queues.
func (c *creation) list(ctx context.Context) (definitions []byte, queues []*adminv1.BackupQueue, err error) {
	list, err := c.client.ListBackup(ctx, &adminv1.ListBackupRequest{Vhost: c.opts.VHost, ExchangeKeys: true})
	if err != nil {
		return nil, nil, err
	}
	for {
		part, err := list.Recv()
		if errors.Is(err, io.EOF) {
			return append(definitions, '\n'), queues, nil
		}
		if err != nil {
			return nil, nil, err
		}
		for _, w := range part.GetWarnings() {
			c.warn("%s", w)
		}
		c.info.LoadedDefinitions = cmp.Or(c.info.LoadedDefinitions, part.GetLoadedDefinitions())
		c.info.Origin.learn(part)
		c.report.Add(part.GetCheck())
		definitions = append(definitions, part.GetDefinitions()...)
		queues = append(queues, part.GetQueues()...)
		if saved := part.GetFormer(); saved != nil {
			c.former = append(c.former, saved)
		}
	}
}

// retry repeats do while its queue is unavailable. do returns how far it got, and each new maximum
// restarts the patience. warn, if not nil, is called once.
func retry(ctx context.Context, patience time.Duration, warn func(string), do func() (int64, error)) error {
	var since time.Time // zero until the queue cannot be reached
	for furthest := int64(0); ; {
		far, err := do()
		if status.Code(err) != codes.Unavailable {
			return err
		}
		if !since.IsZero() && warn != nil { // the first failure may be a queue that moves
			warn(fmt.Sprintf("%s; trying again for %.0f seconds", status.Convert(err).Message(), patience.Seconds()))
			warn = nil
		}
		if since.IsZero() || far > furthest {
			since, furthest = time.Now(), max(far, furthest)
		}
		if time.Since(since) > patience || patience < time.Second {
			return err
		}
		if !tasks.Sleep(ctx, time.Second) {
			return context.Cause(ctx)
		}
	}
}

// save reads what before, which may be nil, lacks of a queue.
func (c *creation) save(ctx context.Context, q *adminv1.BackupQueue, before *Queue) (*Queue, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request := &adminv1.SaveQueueRequest{Id: q.GetId(), Streams: true}
	if before != nil && before.Lost == 0 { // the base does not record which messages were lost
		request.From, request.Epoch, request.Engine = before.Next, before.Epoch, before.transit.GetEngine()
	}
	stream, err := c.client.SaveQueue(ctx, request)
	if err != nil {
		return nil, err
	}
	answers := &answerReader{receive: stream.Recv, annotations: map[uint64][]byte{}}
	out := &Queue{ID: q.GetId(), VHost: q.GetVhost(), Name: q.GetName(), Paused: q.GetPaused(), UndoGuard: q.GetUndoGuardSeconds()}
	copied := int64(0)
	for blocks := NewBlocks(answers); ; {
		stored, h, records, err := blocks.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if block.HasEnvelopes(records) {
			c.info.Format = max(c.info.Format, formatEnvelopes)
		}
		messages := Offsets(records)
		if err := c.put(out, stored, h.Base, messages); err != nil {
			return nil, err
		}
		copied += int64(len(stored))
		if !isGap(records) {
			c.progress.Messages += messages
		}
		c.progress.Bytes += int64(len(stored))
		if err := c.pace(len(stored) / int(max(copied/max(answers.size, 1<<20), 1))); err != nil {
			return nil, err
		}
		c.tell()
	}
	end := answers.end
	if end == nil {
		return nil, fmt.Errorf("%w: the answer ends before the end of the queue", ErrDamaged)
	}
	out.Moment, out.Messages, out.Lost = end.GetMoment().AsTime(), end.GetMessages(), end.GetLost()
	if !c.copied.IsZero() { // TTLs and delays resume from there
		out.Moment = c.copied
	}
	out.Present, out.Held, out.Next, out.Epoch = answers.present, answers.held, end.GetNext(), end.GetEpoch()
	out.Corrections, out.Annotations = answers.corrections, answers.annotations
	out.transit = end.GetTransit()
	if end.GetHasKeys() {
		out.Keys = append([]byte{}, answers.keys...)
	}
	if out.Stream = end.GetStream(); out.Stream != nil {
		c.info.Format = formatStreams
		out.Messages = Gaps(out.Stream).Count(out.Stream.GetFirstOffset(), out.Stream.GetNextOffset())
		if out.Lost > 0 {
			c.warn("stream '%s' in vhost '%s' is damaged: the backup has none of its messages before offset %d",
				out.Name, out.VHost, out.Stream.GetFirstOffset())
		}
	}
	if end.GetPartial() {
		return out, c.reuse(out, before)
	}
	return out, nil
}

func (c *creation) put(q *Queue, stored []byte, base, count uint64) (err error) {
	if c.messages != nil && c.messages.size >= fileSize {
		if err := c.endMessages(); err != nil {
			return err
		}
	}
	if c.messages == nil {
		c.number++
		name := fmt.Sprintf("%s/%s-%06d", messagesDir, c.info.ID, c.number)
		if c.messages, err = c.files.create(name); err != nil {
			return err
		}
	}
	m, last := c.messages, base+count-1
	if n := len(q.Parts); n > 0 && q.Parts[n-1].File == m.name {
		p := &q.Parts[n-1]
		p.Size += int64(len(stored))
		p.First, p.Last = min(p.First, base), max(p.Last, last)
	} else {
		q.Parts = append(q.Parts, Part{File: m.name, At: m.size, Size: int64(len(stored)), First: base, Last: last})
	}
	_, err = m.Write(stored)
	return err
}

func (c *creation) endMessages() error {
	m := c.messages
	if c.messages = nil; m == nil {
		return nil
	}
	return m.finish()
}

// reuse links the parts of the base backup that hold messages still in the queue.
func (c *creation) reuse(q, before *Queue) error {
	// A stream's extent includes expired messages until they are trimmed. The base could not read them.
	if s, first := q.Stream, before.Stream.GetFirstOffset(); s != nil && s.FirstOffset < first {
		var present Present
		if first < s.NextOffset {
			present.Add(Run{First: first, Last: s.NextOffset - 1})
		}
		s.FirstOffset, q.Messages, q.Present = first, Gaps(s).Count(first, s.NextOffset), present.Data
	}
	var old []Part
	for _, p := range before.Parts {
		there, err := anyWithin(q.Present, p.First, p.Last)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		if old = append(old, p); before != c.before[q.ID] {
			continue // this backup has the file already
		}
		c.info.Format = max(c.info.Format, c.opts.Since.Info.Format)
		if !c.linked[p.File] {
			if err := c.files.link(c.opts.Since, p.File); err != nil {
				return fmt.Errorf("%s of %s: %w", filepath.Base(p.File), c.opts.Since.source, err)
			}
			c.linked[p.File] = true
		}
	}
	q.Parts = append(old, q.Parts...)
	return nil
}

// answerReader reads the blocks of responses as one byte stream, and collects the other fields.
type answerReader struct {
	receive func() (*adminv1.SaveQueueResponse, error)
	data    []byte
	size    int64
	present []byte
	held    []byte
	keys    []byte
	end     *adminv1.SavedQueue

	corrections []byte
	annotations map[uint64][]byte
}

func (r *answerReader) Read(b []byte) (int, error) {
	for len(r.data) == 0 {
		m, err := r.receive()
		if err != nil {
			return 0, err
		}
		r.data = m.GetBlocks()
		r.present = append(r.present, m.GetPresent()...)
		r.held = append(r.held, m.GetHeld()...)
		r.corrections = append(r.corrections, m.GetCorrections()...)
		maps.Copy(r.annotations, m.GetAnnotations())
		r.keys = append(r.keys, m.GetKeys()...)
		if m.GetSize() > 0 {
			r.size = int64(m.GetSize())
		}
		if m.GetEnd() != nil {
			r.end = m.GetEnd()
		}
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	return n, nil
}
