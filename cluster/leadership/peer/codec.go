package peer

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// The range of supported protocol versions. A link uses the highest that both nodes support.
const (
	oldestProtocol   = 1 // see legacy.go
	sharingProtocol  = 3 // see recentBodies
	packingProtocol  = 4 // see sentBodies
	clearingProtocol = 5 // see sentBodies.expire
	protocol         = 5
)

// failureOf returns the wire code for err.
func failureOf(err error) peerv1.Failure {
	switch {
	case err == nil:
		return peerv1.Failure_FAILURE_NONE
	case errors.Is(err, queue.ErrGone):
		return peerv1.Failure_FAILURE_GONE
	case errors.Is(err, queue.ErrExclusiveUse):
		return peerv1.Failure_FAILURE_EXCLUSIVE_USE
	case errors.Is(err, queue.ErrInUse):
		return peerv1.Failure_FAILURE_IN_USE
	case errors.Is(err, queue.ErrNotEmpty):
		return peerv1.Failure_FAILURE_NOT_EMPTY
	default:
		return peerv1.Failure_FAILURE_UNAVAILABLE
	}
}

// errNotStored reports that the leader could not store a settlement.
var errNotStored = errors.New("the log of the queue's leader failed")

func errorOf(f peerv1.Failure) error {
	switch f {
	case peerv1.Failure_FAILURE_NONE:
		return nil
	case peerv1.Failure_FAILURE_GONE:
		return queue.ErrGone
	case peerv1.Failure_FAILURE_EXCLUSIVE_USE:
		return queue.ErrExclusiveUse
	case peerv1.Failure_FAILURE_IN_USE:
		return queue.ErrInUse
	case peerv1.Failure_FAILURE_NOT_EMPTY:
		return queue.ErrNotEmpty
	default:
		return queue.ErrUnavailable
	}
}

// blockOf validates records from another node and wraps them in a block without copying. It sets
// their arrival time to now, in Unix milliseconds, because a TTL runs on the clock of the queue's
// node.
func blockOf(records, tail []byte, count int, now int64) (block.Block, error) {
	b := block.Block{Records: records, Tail: tail, Count: count}
	if tail != nil && count != 1 {
		return b, fmt.Errorf("%w: %d records share a body", block.ErrCorrupt, count)
	}
	pos := 0
	var r block.Record
	for i := range count {
		n, err := block.Parse(records[pos:], tail, &r)
		if err != nil {
			return b, fmt.Errorf("record %d of %d: %w", i, count, err)
		}
		b.Bodies += int64(len(r.Body))
		if r.Flags&block.Persistent != 0 {
			b.Persistent++
		}
		block.ShiftTimes(records[pos:], now-r.Arrived)
		if d := block.DeadlineOf(records[pos:]); d != 0 && (b.MinDeadline == 0 || d < b.MinDeadline) {
			b.MinDeadline = d
		}
		if tail != nil {
			return b, nil // Parse has compared the lengths
		}
		pos += n
	}
	if pos != len(records) {
		return b, fmt.Errorf("%w: %d bytes behind the last of %d records", block.ErrCorrupt, len(records)-pos, count)
	}
	return b, nil
}

// appendRanges appends each range as a pair of its first and last offset.
func appendRanges(list []uint64, ranges []queue.Range) []uint64 {
	for _, r := range ranges {
		list = append(list, r.First, r.Last)
	}
	return list
}

func rangesOf(list []uint64) []queue.Range {
	ranges := make([]queue.Range, len(list)/2)
	for i := range ranges {
		ranges[i] = queue.Range{First: list[2*i], Last: list[2*i+1]}
	}
	return ranges
}

// split returns the first n records of p and the rest; 0 < n < p.Count.
func split(p queue.Piece, n int) (head, rest queue.Piece) {
	pos := 0
	for range n {
		if len(p.Records)-pos < block.PrefixLen {
			break // corrupt; the parser reports it later
		}
		pos = min(pos+block.RecordLen(p.Records[pos:]), len(p.Records))
	}
	head, rest = p, p
	head.Count, head.Bytes = n, pos
	rest.Records, rest.First, rest.Count, rest.Bytes = p.Records[pos:], p.First+uint64(n), p.Count-n, p.Bytes-pos
	return head, rest
}

// noticeSize returns the encoded size of n. It shrinks once the body has been sent in chunks.
func noticeSize(n *peerv1.Notice) int { return proto.Size(n) }

// ownNotice returns n, or a copy if chunking would modify it. The caller may send the same notice
// to several nodes.
func ownNotice(n *peerv1.Notice) *peerv1.Notice {
	if r := n.Reply; r != nil && len(r.Tail) > chunkBytes {
		return &peerv1.Notice{Reply: &peerv1.DirectReply{Vhost: r.Vhost, Name: r.Name, Record: r.Record, Tail: r.Tail,
			Run: r.Run, Number: r.Number}}
	}
	return n
}

// without returns the parts of ranges that are not in others.
func without(ranges, others []queue.Range) []queue.Range {
	var rest offsets.Set
	for _, r := range ranges {
		rest.Add(r)
	}
	rest.Remove(others)
	return rest.All()
}
