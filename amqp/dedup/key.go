package dedup

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Bounds of a window.
const (
	// DefaultSize is the default number of messages to remember. A window grows on demand.
	DefaultSize = 100_000
	// MaxSize bounds the number of messages to remember.
	MaxSize = 10_000_000
)

// Options say how messages are compared.
type Options struct {
	Size int   // messages to remember; DefaultSize if 0
	TTL  int64 // how long to remember them, in milliseconds; 0 for no time limit
	// Header is the name of the header that identifies a message. "message_id" and "correlation_id"
	// stand for the properties.
	Header string
	// Held makes a queue remember only the messages that it still holds, of any age, up to Size.
	Held bool
}

// Key is the hash of the value that identifies a message. The hash is cryptographic, so a publisher
// cannot craft a value that matches another message. The zero Key means no value.
type Key [16]byte

// KeyOf returns the key of a message. ok is false if the value is missing or empty; such a message
// is never a duplicate. Integers compare equal across widths, and strings equal byte arrays.
func (o *Options) KeyOf(view *wire.PropertyView) (k Key, ok bool) {
	switch o.Header {
	case "message_id":
		return text(view.MessageID)
	case "correlation_id":
		return text(view.CorrelationID)
	}
	if len(view.Headers) == 0 {
		return k, false
	}
	_ = wire.WalkTable(view.Headers, func(name []byte, v wire.RawValue) bool {
		if string(name) != o.Header {
			return true
		}
		switch n, integer := v.Int(); {
		case integer:
			var b [8]byte
			binary.LittleEndian.PutUint64(b[:], uint64(n))
			k, ok = hash('i', b[:]), true
		case v.Kind == wire.KindString || v.Kind == wire.KindBinary:
			k, ok = text(v.Data)
		case v.Kind != wire.KindVoid:
			k, ok = hash(byte(v.Kind), v.Data), true
		}
		return false
	})
	return k, ok
}

func text(b []byte) (Key, bool) {
	if len(b) == 0 {
		return Key{}, false
	}
	return hash('S', b), true
}

// hash is the key of a value of some kind.
func hash(kind byte, value []byte) (k Key) {
	var buf [128]byte
	sum := sha256.Sum256(append(append(buf[:0], kind), value...))
	copy(k[:], sum[:])
	return k
}
