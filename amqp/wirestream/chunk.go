package wirestream

// Entry is a message or a sub-batch in wire form, as Reader.Entry returns it.
type Entry []byte

const (
	subBatchBit     = 0x80
	messageHeadLen  = 4  // size
	subBatchHeadLen = 11 // compression, count, uncompressed size, size
)

// Entry reads one entry. It returns nil on failure.
func (r *Reader) Entry() Entry {
	switch b := r.Rest; {
	case len(b) >= messageHeadLen && b[0]&subBatchBit == 0:
		return r.Take(messageHeadLen + int(be.Uint32(b)))
	case len(b) >= subBatchHeadLen && int32(be.Uint32(b[7:])) >= 0:
		return r.Take(subBatchHeadLen + int(be.Uint32(b[7:])))
	}
	r.fail(errShort)
	return nil
}

// IsSubBatch reports whether e is a sub-batch.
func (e Entry) IsSubBatch() bool { return e[0]&subBatchBit != 0 }

// Message returns the message of an entry that is no sub-batch.
func (e Entry) Message() []byte { return e[messageHeadLen:] }

// SubBatch is several messages that share one publishing id.
type SubBatch struct {
	Compression uint8  // none, gzip, snappy, LZ4, Zstandard, from 0
	Count       int    // messages
	Size        int    // bytes of Data when it is not compressed
	Data        []byte // the messages, each after its 32-bit length
}

// SubBatch returns what the entry claims to hold. Nothing is verified.
func (e Entry) SubBatch() SubBatch {
	return SubBatch{e[0] >> 4 & 7, int(be.Uint16(e[1:])), int(be.Uint32(e[3:])), e[subBatchHeadLen:]}
}

// Append appends s as an entry.
func (s SubBatch) Append(b []byte) []byte {
	b = be.AppendUint16(append(b, subBatchBit|s.Compression<<4), uint16(s.Count))
	return AppendMessage(be.AppendUint32(b, uint32(s.Size)), s.Data)
}

// AppendMessage appends a message as an entry.
func AppendMessage(b, message []byte) []byte {
	return append(be.AppendUint32(b, uint32(len(message))), message...)
}

// AppendPublish appends a Publish frame of version 1 whose publishing ids count up from firstID.
func AppendPublish(b []byte, publisher uint8, firstID uint64, messages ...[]byte) []byte {
	at := len(b)
	b = be.AppendUint32(append(AppendHeader(b, Publish, 1, 0), publisher), uint32(len(messages)))
	for i, m := range messages {
		b = AppendMessage(be.AppendUint64(b, firstID+uint64(i)), m)
	}
	SetSize(b[at:])
	return b
}

// Chunk describes the entries of one Deliver frame. Their messages have consecutive offsets.
type Chunk struct {
	Entries  uint16
	Messages uint32
	Time     int64  // Unix milliseconds
	First    uint64 // offset of the first message, also called the chunk id
	CRC      uint32 // CRC-32 IEEE of the entries
	Size     int    // bytes of the entries
	// Committed is the id of the stream's last chunk. Only version 2 carries it.
	Committed uint64
	// Trailer is the result of TrailerLen. No trailer is sent.
	Trailer uint32
}

// TrailerLen returns the bytes in which RabbitMQ stores the sequence of a publisher behind a chunk:
// a type, a length, the reference and a publishing id.
func TrailerLen(reference []byte) uint32 {
	if len(reference) == 0 {
		return 0
	}
	return uint32(2 + len(reference) + 8)
}

const (
	chunkMagic   = 0x50 // format 5, version 0
	chunkHeadLen = 48
	// DeliverHeadLen is the most that AppendDeliver appends.
	DeliverHeadLen = 8 + 1 + 8 + chunkHeadLen
)

// AppendDeliver appends a Deliver frame up to its entries, which the caller sends next.
func AppendDeliver(b []byte, version uint16, subscription uint8, c *Chunk) []byte {
	b = append(AppendHeader(b, Deliver, version, 1+8*int(version-1)+chunkHeadLen+c.Size), subscription)
	if version == 2 {
		b = be.AppendUint64(b, c.Committed)
	}
	b = be.AppendUint16(append(b, chunkMagic, 0), c.Entries) // type 0: messages
	b = be.AppendUint32(b, c.Messages)
	b = be.AppendUint64(b, uint64(c.Time))
	b = be.AppendUint64(b, 1) // the writer's epoch, which clients ignore
	b = be.AppendUint64(b, c.First)
	b = be.AppendUint32(b, c.CRC)
	b = be.AppendUint32(b, uint32(c.Size))
	return be.AppendUint32(be.AppendUint32(b, c.Trailer), 0) // no Bloom filter
}

// Deliver reads the fields of a Deliver frame.
func (f *Frame) Deliver() (subscription uint8, c Chunk, entries []byte) {
	subscription = f.Uint8()
	if f.Version == 2 {
		c.Committed = f.Uint64()
	}
	f.Take(2)
	c.Entries, c.Messages, c.Time = f.Uint16(), f.Uint32(), int64(f.Uint64())
	f.Take(8)
	c.First, c.CRC, c.Size = f.Uint64(), f.Uint32(), int(f.Uint32())
	c.Trailer = f.Uint32()
	f.Take(4)
	return subscription, c, f.Take(c.Size)
}
