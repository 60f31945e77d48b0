package wirestomp

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxHead bounds the command and headers of a frame, in bytes. It leaves room for a large token,
	// and the resulting properties fit in one AMQP frame of the usual size.
	MaxHead = 100 << 10
	// MaxHeaders bounds the header lines of a frame.
	MaxHeaders = 256
)

// Parser splits a byte stream into frames. It remembers how far it has searched, so a frame that
// arrives in many parts costs linear time.
type Parser struct {
	Version  Version
	MaxFrame int // in bytes
	// Frame is the last complete frame. It points into the input.
	Frame

	// Offsets in the incomplete frame.
	searched int
	head     int // of the body; 0 until known
	end      int // of the NUL according to content-length; 0 without one

	unescaped []byte // backs the headers that had escapes
}

// Next parses the frame at the start of b and returns the number of bytes to drop, which include
// heart-beats. If the frame is not complete, the next call must pass the rest of b again with more
// behind it. After an error the parser is unusable.
func (p *Parser) Next(b []byte) (n int, complete bool, err error) {
	for n < len(b) && (b[n] == '\n' || b[n] == '\r' || b[n] == 0) {
		n++
	}
	b = b[n:min(len(b), n+p.MaxFrame)]
	resumed := p.head > 0
	if !resumed {
		if err := p.begin(b); err != nil || p.head == 0 {
			return n, false, err
		}
	}
	end := p.end
	if end == 0 {
		before, _, _ := bytes.Cut(b[p.searched:], []byte{0})
		p.searched += len(before)
		end = p.searched
	}
	switch {
	case end >= p.MaxFrame:
		return n, false, fmt.Errorf("the frame is larger than the limit of %d bytes", p.MaxFrame)
	case end >= len(b):
		return n, false, nil
	case b[end] != 0:
		return n, false, errors.New("no NUL follows the content-length bytes of the body")
	case resumed: // the bytes may have moved
		err = p.parseHead(b[:p.head])
	}
	p.Body = b[p.head:end]
	p.searched, p.head, p.end = 0, 0, 0
	return n + end + 1, true, err
}

// Announced returns the size of the incomplete frame by its content-length, or 0 without one.
func (p *Parser) Announced() int { return p.end }

// Forget drops the references to the input, so that an idle parser keeps no buffer alive.
func (p *Parser) Forget() {
	clear(p.Headers[:cap(p.Headers)])
	p.Frame, p.unescaped = Frame{Headers: p.Headers[:0]}, nil
}

// begin sets head and end once the empty line has arrived.
func (p *Parser) begin(b []byte) error {
	limit := min(MaxHead, p.MaxFrame)
	for b = b[:min(len(b), limit)]; p.head == 0; {
		i := bytes.IndexByte(b[p.searched:], '\n')
		if i < 0 {
			if p.searched = len(b); len(b) == limit {
				return fmt.Errorf("the headers are larger than the limit of %d bytes", limit)
			}
			return nil
		}
		i += p.searched // b[0] is neither CR nor LF, so the indexes below are in range
		if p.searched = i + 1; b[i-1] == '\n' || b[i-1] == '\r' && b[i-2] == '\n' {
			p.head = p.searched
		}
	}
	if err := p.parseHead(b[:p.head]); err != nil {
		return err
	}
	// Some clients repeat all headers of a message in its ACK, which has no body.
	if s := p.Get("content-length"); s != nil && (string(p.Command) == "SEND" || string(p.Command) == "MESSAGE") {
		length, err := Number("content-length", s, 63)
		p.end = p.head + int(min(length, uint64(p.MaxFrame)))
		return err
	}
	return nil
}

// Number parses the value of a header as an unsigned integer of the given width.
func Number(name string, value []byte, bits int) (uint64, error) {
	n, err := strconv.ParseUint(string(bytes.TrimSpace(value)), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("the header '%s' is not a number from 0 to %d", name, uint64(1)<<bits-1)
	}
	return n, nil
}

func cutLine(b []byte) (line, rest []byte) {
	i := bytes.IndexByte(b, '\n')
	return bytes.TrimSuffix(b[:i], []byte{'\r'}), b[i+1:]
}

// parseHead sets Command and Headers. Its errors quote no header, as that may be a password.
func (p *Parser) parseHead(b []byte) error {
	p.Command, b = cutLine(b)
	p.Headers, p.unescaped = p.Headers[:0], p.unescaped[:0]
	// CONNECT has no escapes in any version, but its synonym has.
	escaped := (p.Version >= V11 || string(p.Command) == "STOMP") && bytes.IndexByte(b, '\\') >= 0
	for count := 1; ; count++ {
		var line []byte
		if line, b = cutLine(b); len(line) == 0 {
			return nil
		}
		name, value, ok := bytes.Cut(line, []byte{':'})
		switch {
		case count > MaxHeaders:
			return fmt.Errorf("the frame has more than %d headers", MaxHeaders)
		case !ok:
			return fmt.Errorf("header %d has no colon", count)
		case escaped:
			if name, value = p.unescape(name), p.unescape(value); name == nil || value == nil {
				return fmt.Errorf(`header %d has an escape other than \n, \r, \c and \\`, count)
			}
		case p.Version == V10:
			value = unpadded(value)
		}
		if find(p.Headers, name) == nil {
			p.Headers = append(p.Headers, Header{name, value})
		}
	}
}

// unpadded drops the spaces that version 1.0 allows after the colon. It never returns nil.
func unpadded(value []byte) []byte { return value[len(value)-len(bytes.TrimLeft(value, " ")):] }

// Negotiate sets Version from the current frame, which is the connection's first. It reports
// whether the client offers a known version.
func (p *Parser) Negotiate() bool {
	offer := p.Get("accept-version")
	for s := range bytes.SplitSeq(offer, []byte{','}) {
		for v := p.Version + 1; v <= V12; v++ {
			if string(bytes.TrimSpace(s)) == v.String() {
				p.Version = v
			}
		}
	}
	if offer == nil || p.Version == V10 {
		p.Version = V10
		for i, h := range p.Headers {
			p.Headers[i].Value = unpadded(h.Value)
		}
	}
	return p.Version != 0
}

// UnescapeHeaders decodes the valid escapes in the values of a CONNECT frame, which by the standard has
// none. It reports whether there were any.
func (p *Parser) UnescapeHeaders() (changed bool) {
	if string(p.Command) != "CONNECT" {
		return false
	}
	for i, h := range p.Headers {
		if value := p.unescape(h.Value); value != nil && len(value) < len(h.Value) {
			p.Headers[i].Value, changed = value, true
		}
	}
	return changed
}

// unescape returns nil for an undefined escape.
func (p *Parser) unescape(s []byte) []byte {
	if bytes.IndexByte(s, '\\') < 0 {
		return s
	}
	start := len(p.unescaped)
	for {
		plain, rest, found := bytes.Cut(s, []byte{'\\'})
		if p.unescaped = append(p.unescaped, plain...); !found {
			return p.unescaped[start:]
		}
		if len(rest) == 0 {
			return nil
		}
		i := strings.IndexByte(`nrc\`, rest[0])
		if i < 0 {
			return nil
		}
		p.unescaped, s = append(p.unescaped, "\n\r:\\"[i]), rest[1:]
	}
}
