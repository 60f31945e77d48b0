package replica

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
)

// A message that is routed to several queues of a group usually reaches them within one entry. That
// entry carries the body once. The later blocks are written in parts, and an opShared stands for the
// body. It never refers to another entry, so compaction and transfers need not know of it.
//
// The copies that remain, in this entry or in others, are left out by the transport (Group.newFinder).

const (
	// minShared is the smallest body that is worth two more pieces in the index.
	minShared = 4 << 10
	// maxShares bounds the references to one body. Compaction reads a body for each queue that
	// still has it, so this bounds the work that a log can turn into.
	maxShares = 4
	// sampleLen is how many bytes at each end of a body go into its fingerprint.
	sampleLen = 64
)

// bodies lists the large bodies in the entry under construction, by the fingerprint of their message.
type bodies map[uint32]writtenBody

type writtenBody struct {
	queue     uint64
	pos, size int // in the entry
	shares    int
}

// worthSharing reports whether op stores a block of large messages in one entry.
func worthSharing(op *block.Op) bool {
	d := &op.Desc
	return op.Kind == block.OpPut && uint64(d.Bodies) >= minShared*uint64(d.Count) && len(op.Records)+len(op.Tail) <= maxPart
}

func fingerprint(r *block.Record) (crc uint32) {
	for _, b := range [...][]byte{r.RoutingKey, r.Properties, r.Body[:sampleLen], r.Body[len(r.Body)-sampleLen:]} {
		crc = crc32.Update(crc, castagnoli, b)
	}
	return crc
}

// put writes the block of op, without the bodies that e already has for another queue.
func (known bodies) put(e *encoder, op *block.Op, allowed func() bool) {
	type found struct {
		key       uint32
		end, size int // in the block
	}
	fresh := make([]found, 0, maxPart/minShared)
	note := func(written int) { // e ends with the block's bytes before that position
		for _, f := range fresh {
			known[f.key] = writtenBody{queue: op.Queue, pos: len(e.buf) - (written - f.end) - f.size, size: f.size}
		}
		fresh = fresh[:0]
	}
	from, tail := 0, op.Tail // what is still to be written
	var r block.Record
	for end := 0; end < len(op.Records); {
		n, err := block.Parse(op.Records[end:], op.Tail, &r)
		if err != nil {
			break // the rest is written as it is
		}
		if end += n; len(r.Body) < minShared {
			continue
		}
		key := fingerprint(&r)
		b := known[key]
		if b.queue == op.Queue || b.shares == maxShares || !bytes.Equal(e.buf[b.pos:b.pos+b.size], r.Body) || !allowed() {
			fresh = append(fresh, found{key, end, len(r.Body)})
			continue
		}
		b.shares++
		known[key] = b
		e.op(opPart, op.Queue)
		e.data(op.Records[from : end-b.size])
		note(end - b.size)
		e.op(opShared, op.Queue)
		e.numbers(uint64(b.pos), uint64(b.size))
		e.buf = binary.LittleEndian.AppendUint32(e.buf, crc32.Checksum(r.Body, castagnoli))
		if from = end; end > len(op.Records) {
			from, tail = len(op.Records), nil
		}
	}
	e.put(op, op.Records[from:], tail)
	note(len(op.Records) + len(op.Tail))
	e.companions(op)
}

// shared reads a reference to earlier bytes of the entry.
func (d *decoder) shared() span {
	pos, size, crc := d.small(), d.small(), d.take(4)
	if crc == nil || uint64(pos)+uint64(size) > uint64(d.pos) {
		d.fail()
		return span{}
	}
	return span{pos: pos, size: size, crc: binary.LittleEndian.Uint32(crc)}
}

// unsharedLen returns the length that an entry would have with a copy of each shared body.
func unsharedLen(entry []byte) int64 {
	n := int64(len(entry))
	_, ops, _ := decodeEntry(entry, nil) // applying it reports an error
	for i := range ops {
		if ops[i].kind == opShared {
			n += int64(ops[i].data.size)
		}
	}
	return n
}

// bodyFinder returns the shared bodies in each of a sequence of entries.
type bodyFinder = func(entry []byte) []bodypack.Span

// packingTransport is a transport that sends a body once for all entries that have it.
type packingTransport interface {
	SetBodyFinder(newFinder func() bodyFinder)
}

// noteCopies sets hasCopies if op stores a body that other queues have too.
func (g *Group) noteCopies(op *block.Op) {
	if op.Kind != block.OpPut || g.hasCopies.Load() || !bodypack.Likely(int(op.Desc.Size), int(op.Desc.Count)) {
		return
	}
	var finder bodypack.Finder
	if len(finder.Append(nil, op.Records, 0)) > 0 || len(finder.Append(nil, op.Tail, 0)) > 0 {
		g.hasCopies.Store(true)
	}
}

// newFinder returns the finder for one connection. A large body continues from one entry to the next.
func (g *Group) newFinder() bodyFinder {
	finder := bodypack.Finder{MaxLen: bodypack.DefaultLimit}
	return func(entry []byte) (spans []bodypack.Span) {
		if !g.hasCopies.Load() || len(entry) < minShared || entry[0] != version {
			finder.Rest = 0
			return nil
		}
		for d := (decoder{buf: entry, pos: headerLen}); d.pos < len(entry); {
			o := d.op()
			largeRecords := o.kind == opPut && bodypack.Likely(int(o.desc.Size), int(o.desc.Count))
			if o.kind == opPart || largeRecords {
				spans = finder.Append(spans, o.data.bytes, int(o.data.pos))
			}
			if o.kind != opPart { // the body has ended
				finder.Rest = 0
			}
		}
		return spans
	}
}
