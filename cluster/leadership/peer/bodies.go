package peer

import "fmt"

// recentBodies lets a large body that several queues share cross a link once, and stay shared on
// the other node. Both ends remember the last bodies of one direction, newest first, in the order of
// the wire. Bodies that travel in chunks do not count, which bounds the memory.
//
// A body is recognized by its address. That is safe because a link never releases its reference to
// a block.Buffer, so the bytes are not reused.
type recentBodies [4][]byte

// send returns what to send for a body: itself, or its place among the recent ones, from 1.
func (r *recentBodies) send(body []byte) (tail []byte, again uint32) {
	if len(body) == 0 {
		return nil, 0
	}
	for i, b := range r {
		if len(b) == len(body) && &b[0] == &body[0] {
			return nil, uint32(i + 1)
		}
	}
	r.add(body)
	return body, 0
}

// received returns the body for the results of send.
func (r *recentBodies) received(tail []byte, again uint32) ([]byte, error) {
	if again == 0 {
		r.add(tail)
		return tail, nil
	}
	if again > uint32(len(r)) || r[again-1] == nil {
		return nil, fmt.Errorf("reference to body %d, which was not sent", again)
	}
	return r[again-1], nil
}

func (r *recentBodies) add(body []byte) {
	if len(body) > 0 {
		copy(r[1:], r[:])
		r[0] = body
	}
}
