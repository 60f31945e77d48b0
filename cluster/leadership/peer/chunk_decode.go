package peer

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Numbers of fields in peer.proto.
const (
	itemsField          = 1 // of LinkRequest and LinkResponse
	operationChunkField = 7
	eventChunkField     = 5
	chunkDataField      = 2
)

// unmarshalLarge is proto.Unmarshal for a frame, but the data of its chunks stays in b. The assembler
// copies that anyway.
func unmarshalLarge(b []byte, m proto.Message) error {
	proto.Reset(m)
	for len(b) > 0 {
		_, _, n := protowire.ConsumeField(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		if !addChunk(m, onlyField(b[:n], itemsField)) {
			if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(b[:n], m); err != nil {
				return err
			}
		}
		b = b[n:]
	}
	return nil
}

// addChunk adds an encoded item to the frame m if it is a chunk, and reports whether it did.
func addChunk(m proto.Message, item []byte) bool {
	var c *peerv1.Chunk
	switch m := m.(type) {
	case *peerv1.LinkRequest:
		if c = decodeChunk(onlyField(item, operationChunkField)); c != nil {
			m.Operations = append(m.Operations, &peerv1.Operation{Chunk: c})
		}
	case *peerv1.LinkResponse:
		if c = decodeChunk(onlyField(item, eventChunkField)); c != nil {
			m.Events = append(m.Events, &peerv1.Event{Chunk: c})
		}
	}
	return c != nil
}

// decodeChunk returns nil unless b is a chunk that ends with its data.
func decodeChunk(b []byte) *peerv1.Chunk {
	for at := 0; at < len(b); {
		if data := onlyField(b[at:], chunkDataField); data != nil {
			c := new(peerv1.Chunk)
			if proto.Unmarshal(b[:at], c) != nil {
				return nil
			}
			c.Data = data
			return c
		}
		_, _, n := protowire.ConsumeField(b[at:])
		if n < 0 {
			return nil
		}
		at += n
	}
	return nil
}

// onlyField returns the bytes of the field with that number if b has nothing else, or nil.
func onlyField(b []byte, number protowire.Number) []byte {
	found, kind, n := protowire.ConsumeTag(b)
	if found != number || kind != protowire.BytesType {
		return nil
	}
	value, length := protowire.ConsumeBytes(b[n:])
	if n+length != len(b) {
		return nil
	}
	return value
}
