package wire10

import "encoding/binary"

// Transfer decodes a frame with CodeTransfer. The result is valid until f is reused.
func (f *Frame) Transfer() (t *Transfer, err error) {
	if !f.decoded {
		err = f.transfer.Decode(f.Fields)
	}
	return &f.transfer, err
}

// parseUsualTransfer validates and decodes in one pass a transfer that starts a message and has no
// state. For small messages the general parser costs as much as the rest of the broker. It returns
// false for any other frame body, valid or not.
func (f *Frame) parseUsualTransfer(body []byte) bool {
	if len(body) < 4 || string(body[:3]) != "\x00\x53\x14" || body[3]&^wide != codeList {
		return false
	}
	w, t := widths[body[3]>>4], &f.transfer
	list, payload, ok := cutData(body[3], body[4:])
	if !ok || len(list) < w {
		return false
	}
	handle, b := cutUint(list[w:])
	id, b := cutUint(b)
	if len(b) < 2 || b[0] != codeBinary || len(b) < 2+int(b[1]) {
		return false
	}
	end := 2 + int(b[1])
	format, flags := cutUint(b[end:])
	if flags == nil || bigEndian(list[:w]) != uint64(4+len(flags)) {
		return false
	}
	// The fields that remain are settled, more, rcv-settle-mode, state, resume, aborted, batchable.
	for i, code := range flags {
		if code != codeNull && (code != codeFalse || i == 3) && (code != codeTrue || i > 1) {
			return false
		}
	}
	*t = Transfer{}
	t.Handle, t.DeliveryID, t.Tag, t.Format = handle, Some(id), b[2:end:end], format
	t.Settled, t.More = len(flags) > 0 && flags[0] == codeTrue, len(flags) > 1 && flags[1] == codeTrue
	f.Code, f.Payload = CodeTransfer, payload
	f.Fields.descriptors, f.Fields.code, f.Fields.data = body[:3], body[3], list
	return true
}

// cutUint splits off a uint. rest is nil if b does not start with one.
func cutUint(b []byte) (n uint32, rest []byte) {
	switch {
	case len(b) >= 1 && b[0] == codeUint0:
		return 0, b[1:]
	case len(b) >= 2 && b[0] == codeSmallUint:
		return uint32(b[1]), b[2:]
	case len(b) >= 5 && b[0] == codeUint:
		return binary.BigEndian.Uint32(b[1:]), b[5:]
	}
	return 0, nil
}
