package transport

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/bits"
	"slices"
)

// The first two bytes of a frame (RFC 6455, section 5.2).
const (
	opContinue, opText, opBinary = 0, 1, 2
	opClose, opPing, opPong      = 8, 9, 10
	finalBit, maskedBit          = 0x80, 0x80
	length16, length64           = 126, 127
)

// Status codes of close frames.
const closeNormal, closeProtocolError, closeUnsupported = 1000, 1002, 1003

// maxPongs bounds the pongs that wait for the writer. A further one replaces the last.
const maxPongs = 16

// WebSocket is the framing layer of a connection. It strips frames in place in the Input's buffer
// and ignores the boundaries of messages, so it buffers no payload and needs no size limit. It
// wraps each write of the Outbox in one binary message.
type WebSocket struct {
	Origin         string // of the page; empty for most clients outside browsers
	User, Password string // from HTTP basic authentication, unchecked

	// Textual is set by a protocol before it reads or writes. The client may then send text
	// messages too, and the protocol frames its own output with AppendMessageHeader.
	Textual bool

	// Only the reader uses these.
	header    [14]byte
	have      int    // bytes in header; 0 during a payload
	left      uint64 // bytes of the payload that are still to come
	mask      uint32 // little-endian, rotated to the next byte of the payload
	op        byte
	continued bool   // a message lacks its final frame
	sawText   bool   // the client has sent a text message
	control   []byte // payload of the current control frame
	status    uint16 // for the close frame
	err       error  // ends the input, behind the bytes that are already decoded

	// out.mu guards these.
	out      *Outbox
	framed   int // out.sealed[:framed] needs no further header
	pongs    int // in out.sealed
	lastPong int // index in out.sealed
}

// fillWeb is Fill for a WebSocket. It adds no bytes if only headers or control frames arrive.
func (in *Input) fillWeb(need int) error {
	if err := cmp.Or(in.web.checkText(), in.web.err); err != nil {
		return err
	}
	had := len(in.Unread())
	if err := in.fill(need); err != nil {
		return err
	}
	in.unframe(had)
	return in.web.checkText()
}

// checkText is apart from decode, which may run before the protocol has set Textual.
func (w *WebSocket) checkText() error {
	if w.sawText && !w.Textual {
		w.fail(closeUnsupported, "a text message, but the protocol is binary")
		return w.err
	}
	return nil
}

// readWebTo is ReadTo for a WebSocket.
func (in *Input) readWebTo(b []byte) (int, error) {
	in.Sparse = false
	if err := in.fillWeb(0); err != nil {
		return 0, err
	}
	n := copy(b, in.Unread())
	in.Consume(n)
	return n, nil
}

// unframe replaces the unread bytes from an offset on by their payload.
func (in *Input) unframe(from int) {
	n := from + in.web.decode(in.Unread()[from:])
	if in.buf == nil {
		in.parked = in.parked[:n]
	} else {
		in.w = in.r + n
	}
}

// decode moves the payload of the data frames in b to its front and returns the length. b may begin
// and end anywhere in a frame.
func (w *WebSocket) decode(b []byte) (n int) {
	for rest := b; len(rest) > 0 && w.err == nil; {
		if w.left == 0 {
			if rest = w.readHeader(rest); w.have > 0 || w.err != nil {
				break
			}
		}
		part := rest[:min(uint64(len(rest)), w.left)]
		rest, w.left = rest[len(part):], w.left-uint64(len(part))
		w.unmask(b[n:], part)
		if w.op < opClose {
			n += len(part)
		} else if w.control = append(w.control, b[n:n+len(part)]...); w.left == 0 {
			w.handleControl()
		}
	}
	return n
}

// readHeader takes the next bytes of a header from b and returns the rest.
func (w *WebSocket) readHeader(b []byte) []byte {
	h, had := w.header[:], w.have
	if w.have += copy(h[had:], b); w.have < 2 {
		return nil
	}
	size, length := 6, uint64(h[1]&^maskedBit)
	switch length {
	case length16:
		size, length = 8, uint64(binary.BigEndian.Uint16(h[2:]))
	case length64:
		size, length = 14, binary.BigEndian.Uint64(h[2:])
	}
	op, final := h[0]&^finalBit, h[0]&finalBit != 0
	switch {
	case h[1]&maskedBit == 0:
		w.fail(closeProtocolError, "a frame without a mask")
	case w.have < size:
	case op > opPong, op > opBinary && op < opClose, length > math.MaxInt64:
		w.fail(closeProtocolError, "a reserved bit or opcode")
	case op >= opClose && (!final || length >= length16):
		w.fail(closeProtocolError, "a control frame that is fragmented or too long")
	case op < opClose && w.continued != (op == opContinue):
		w.fail(closeProtocolError, "fragments out of order")
	default:
		if op < opClose {
			w.continued, w.sawText = !final, w.sawText || op == opText
		}
		w.op, w.left, w.mask, w.have = op, length, binary.LittleEndian.Uint32(h[size-4:]), 0
		return b[size-had:]
	}
	return nil
}

// unmask writes the unmasked src to dst, which may overlap it but must not begin behind it.
func (w *WebSocket) unmask(dst, src []byte) {
	for wide := uint64(w.mask)<<32 | uint64(w.mask); len(src) >= 8; dst, src = dst[8:], src[8:] {
		binary.LittleEndian.PutUint64(dst, binary.LittleEndian.Uint64(src)^wide)
	}
	for i, c := range src {
		dst[i], w.mask = c^byte(w.mask), bits.RotateLeft32(w.mask, -8)
	}
}

func (w *WebSocket) fail(status uint16, what string) {
	w.status, w.err = status, fmt.Errorf("WebSocket: the client has sent %s", what)
}

func (w *WebSocket) handleControl() {
	switch w.op {
	case opClose:
		w.err = io.EOF
	case opPing:
		w.pong(append([]byte{finalBit | opPong, byte(len(w.control))}, w.control...))
	}
	w.control = w.control[:0]
}

func (w *WebSocket) pong(frame []byte) {
	o := w.out
	o.Lock()
	defer o.UnlockAndWrite()
	if w.pongs == maxPongs {
		o.pending += len(frame) - len(o.sealed[w.lastPong].b)
		o.sealed[w.lastPong].b = frame
	} else if !o.stopped {
		w.queueRaw(frame)
		w.pongs, w.lastPong = w.pongs+1, len(o.sealed)-1
	}
}

// queueClose queues the close frame. out.mu is held.
func (w *WebSocket) queueClose() {
	w.queueRaw(binary.BigEndian.AppendUint16([]byte{finalBit | opClose, 2}, w.status))
}

// queueRaw queues b behind the current message and takes ownership of it. out.mu is held.
func (w *WebSocket) queueRaw(b []byte) {
	if w.out.chunk != nil {
		w.out.seal(false)
	}
	w.endMessage()
	w.out.sealed = append(w.out.sealed, segment{b: b})
	w.out.pending += len(b)
	w.framed++
}

// endMessage makes one message of the sealed output that has no header yet. out.mu is held.
func (w *WebSocket) endMessage() {
	o, size := w.out, 0
	for _, s := range o.sealed[w.framed:] {
		size += len(s.b)
	}
	if size > 0 && !w.Textual {
		header := AppendMessageHeader(nil, size, false)
		o.sealed = slices.Insert(o.sealed, w.framed, segment{b: header})
		o.pending += len(header)
	}
	w.framed = len(o.sealed)
}

// MaxMessageHeader is the most bytes that AppendMessageHeader appends.
const MaxMessageHeader = 10

// AppendMessageHeader appends the header of a WebSocket message of size bytes. A text message must
// be valid UTF-8.
func AppendMessageHeader(b []byte, size int, text bool) []byte {
	first := byte(finalBit | opBinary)
	if text {
		first = finalBit | opText
	}
	switch {
	case size < length16:
		return append(b, first, byte(size))
	case size <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, first, length16), uint16(size))
	}
	return binary.BigEndian.AppendUint64(append(b, first, length64), uint64(size))
}
