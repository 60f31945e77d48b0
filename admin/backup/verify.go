package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
)

// check compares a file with its checksum. parse, if not nil, reads it in the same pass. A wrong
// checksum takes precedence over the damage that parse finds.
func (b *Backup) check(ctx context.Context, name string, parse func(io.Reader) error) error {
	f, err := b.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", ErrDamaged, name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	r := bufio.NewReaderSize(io.TeeReader(&boundReader{ctx, f}, sum), 1<<16)
	if parse != nil {
		if err = parse(r); err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if hex.EncodeToString(sum.Sum(nil)) != b.sums[name] {
		return fmt.Errorf("%w: %s is not what was written", ErrDamaged, name)
	}
	return err
}

// boundReader fails once its context ends.
type boundReader struct {
	ctx  context.Context
	from io.Reader
}

func (r *boundReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.from.Read(p)
}

// span is the offsets from first to before end.
type span struct{ first, end uint64 }

// inventory is what Verify has found so far. A queue's parts lie in many files, between those of
// other queues, so it notes the offsets in each part, and checks the queues at the end.
type inventory struct {
	queues []*Queue
	parts  map[string][]Part // by file
	spans  map[Part][]span
}

// Verify checks all checksums, and that each queue has its messages. It reads each file once. The
// error names all damaged files. progress counts files.
func (b *Backup) Verify(ctx context.Context, progress func(done, total int)) error {
	v := inventory{parts: map[string][]Part{}, spans: map[Part][]span{}}
	err := b.check(ctx, queuesFile, func(r io.Reader) error { return readQueues(r, v.add) })
	if err != nil {
		clear(v.parts)
	}
	damage := []error{err}
	for i, name := range slices.Sorted(maps.Keys(b.sums)) {
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
		if progress(i, len(b.sums)); name != queuesFile && name != infoFile { // OpenIn has checked that
			err = b.check(ctx, name, func(r io.Reader) error { return v.scan(name, r) })
			damage = append(damage, err)
		}
	}
	if err := errors.Join(damage...); err != nil {
		return err
	}
	queues, messages := 0, uint64(0)
	for _, q := range v.queues {
		if err := cmp.Or(context.Cause(ctx), v.checkQueue(q, b.sums)); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s': %w", q.Name, q.VHost, err)
		}
		queues, messages = queues+countQueue(q.Name), messages+q.Messages
	}
	if len(v.queues) != b.Info.Queues || messages != b.Info.Messages {
		return fmt.Errorf("%w: %d queues with %d messages, %s says %d with %d", ErrDamaged, len(v.queues), messages, infoFile, b.Info.Queues, b.Info.Messages)
	}
	b.queues.Store(&queues)
	return nil
}

func (v *inventory) add(q *Queue) error {
	if len(q.Keys)%dedup.EntryLen != 0 {
		return fmt.Errorf("%w: queue '%s' in vhost '%s' has a part of a deduplication key", ErrDamaged, q.Name, q.VHost)
	}
	q.Keys, q.Annotations = nil, nil
	v.queues = append(v.queues, q)
	for _, p := range q.Parts {
		v.parts[p.File] = append(v.parts[p.File], p)
	}
	return nil
}

// scan parses the parts in a file.
func (v *inventory) scan(name string, r io.Reader) error {
	slices.SortFunc(v.parts[name], func(a, b Part) int { return cmp.Compare(a.At, b.At) })
	at := int64(0)
	for _, p := range v.parts[name] {
		if _, err := io.CopyN(io.Discard, r, p.At-at); p.At < at || errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: %s has no part at byte %d", ErrDamaged, name, p.At)
		} else if err != nil {
			return err
		}
		var spans []span
		err := readBlocks(io.LimitReader(r, p.Size), func(_ []byte, h block.Header, records []byte) error {
			if len(spans) == 0 || spans[len(spans)-1].end != h.Base {
				spans = append(spans, span{h.Base, h.Base})
			}
			spans[len(spans)-1].end += Offsets(records)
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		v.spans[p], at = spans, p.At+p.Size
	}
	return nil
}

// checkQueue checks that the parts of q hold all messages of its snapshot.
func (v *inventory) checkQueue(q *Queue, sums map[string]string) error {
	var spans []span
	for _, p := range q.Parts {
		if sums[p.File] == "" {
			return fmt.Errorf("%w: %s does not name %s", ErrDamaged, sumsFile, p.File)
		}
		spans = append(spans, v.spans[p]...)
	}
	count := countPresent
	if q.Stream != nil {
		count = countStream
	}
	found, err := count(q, spans)
	if err == nil && found != q.Messages {
		err = fmt.Errorf("%w: it has %d messages of %d", ErrDamaged, found, q.Messages)
	}
	return err
}

func countPresent(q *Queue, spans []span) (found uint64, _ error) {
	there, err := newPresence(q)
	for _, s := range spans {
		for offset := s.first; offset < s.end && err == nil; offset++ {
			var ok bool
			if _, ok, err = there.at(offset); ok {
				found++
			}
		}
	}
	return found, err
}

// countStream also checks that the messages have no gap. Trimmed ones do not count.
func countStream(q *Queue, spans []span) (uint64, error) {
	first := q.Stream.GetFirstOffset()
	next := first
	for _, s := range spans {
		if s.end <= first {
			continue
		}
		if max(s.first, first) != next {
			return 0, fmt.Errorf("%w: a block begins at offset %d instead of %d", ErrDamaged, s.first, next)
		}
		next = s.end
	}
	if next != q.Stream.GetNextOffset() {
		return 0, fmt.Errorf("%w: it ends at offset %d instead of %d", ErrDamaged, next, q.Stream.GetNextOffset())
	}
	return Gaps(q.Stream).Count(first, next), nil
}
