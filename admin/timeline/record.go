package timeline

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// Step is the time between two records of a node, and the shortest step of a chart.
	Step = time.Minute
	// MaxAge is how far back charts go.
	MaxAge = 7 * 24 * time.Hour
	// StepBytes bounds the records of all nodes in one Step.
	StepBytes = 16 << 10
	// MaxBytes holds the records of MaxAge, and the larger ones of nodes that stop.
	MaxBytes = 192 << 20
)

// Key identifies a series by name, so that it outlasts the deletion or conversion of a queue. It
// does not outlast its virtual host. The ids in the spans tell queues of the same name apart.
type Key = uint64

// Cluster is the key of the totals of all virtual hosts.
const Cluster Key = 0

// VHost, Queue and Exchange return the keys of these objects.
func VHost(vhost meta.VHostIdentity) Key { return keyOf('v', vhost, "") }

func Queue(vhost meta.VHostIdentity, name string) Key    { return keyOf('q', vhost, name) }
func Exchange(vhost meta.VHostIdentity, name string) Key { return keyOf('x', vhost, name) }

// keyOf uses a strong hash, so that nobody can choose a name to see another tenant's figures.
func keyOf(kind byte, vhost meta.VHostIdentity, name string) Key {
	b := binary.AppendUvarint(append(make([]byte, 0, 128), kind), vhost.ID)
	b = binary.AppendUvarint(b, uint64(len(vhost.Name)))
	sum := sha256.Sum256(append(append(b, vhost.Name...), name...))
	return binary.LittleEndian.Uint64(sum[:])
}

// The figures of a span. Records store these numbers: add new ones at the end, and store them
// behind the id.
const (
	ready = iota
	unacked
	published // this and the following are counters
	delivered
	acknowledged
	redelivered
	discarded
	returned
	dropped
	routed
	figureCount
)

// Figures are the depths and counters of an object.
type Figures [figureCount]uint64

// FiguresOf selects what the timeline keeps.
func FiguresOf(n *msgstat.Counts, readyNow, unackedNow uint64) Figures {
	return Figures{ready: readyNow, unacked: unackedNow, published: n[msgstat.Published],
		delivered:    n[msgstat.Delivered] + n[msgstat.DeliveredNoAck] + n[msgstat.Got] + n[msgstat.GotNoAck],
		acknowledged: n[msgstat.Acknowledged], redelivered: n[msgstat.Redelivered], discarded: n[msgstat.GivenUp] + n[msgstat.Discarded],
		returned: n[msgstat.Returned], dropped: n[msgstat.Dropped], routed: n[msgstat.Routed]}
}

// span has the mean depths, and the growth of the counters, in the Unix seconds [from, to).
type span struct {
	key      Key
	id       uint64 // of a queue; 0 for other objects, and in the records of older releases
	from, to int64
	figures  Figures
}

// header begins a record, after the byte recordVersion.
type header struct {
	node  Key    // the writer
	at    int64  // Unix seconds
	nodes uint64 // of the cluster
}

const (
	recordVersion = 1
	// maxSpanBytes bounds an encoded span.
	maxSpanBytes = 9 + (4+figureCount)*binary.MaxVarintLen64
)

func (h header) encode() []byte {
	b := binary.LittleEndian.AppendUint64([]byte{recordVersion}, h.node)
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(h.at)), h.nodes)
}

// appendSpan adds the key, the length of the rest, and as varints: the time from the span's end to
// the record, its duration, a mask of the figures that are not 0, those, and any id.
func (h header) appendSpan(b []byte, s *span) []byte {
	b = append(binary.LittleEndian.AppendUint64(b, s.key), 0)
	start, mask := len(b), uint64(0)
	for i, n := range s.figures {
		mask |= min(n, 1) << i
	}
	for _, n := range [...]uint64{uint64(h.at - s.to), uint64(s.to - s.from), mask} {
		b = binary.AppendUvarint(b, n)
	}
	for _, n := range s.figures {
		if n != 0 {
			b = binary.AppendUvarint(b, n)
		}
	}
	if s.id != 0 {
		b = binary.AppendUvarint(b, s.id)
	}
	b[start-1] = byte(len(b) - start)
	return b
}

// varints reads numbers. Past the end they are 0.
type varints []byte

func (v *varints) next() uint64 {
	n, size := binary.Uvarint(*v)
	*v = (*v)[max(size, 0):]
	return n
}

// decode calls visit with the wanted spans of a record. It skips what it cannot read.
func decode(record []byte, wanted map[Key]bool, visit func(header, *span)) {
	if len(record) < 9 || record[0] != recordVersion {
		return
	}
	b := varints(record[9:])
	h := header{binary.LittleEndian.Uint64(record[1:]), int64(b.next()), b.next()}
	for len(b) >= 9 && len(b) >= 9+int(b[8]) {
		key, v := binary.LittleEndian.Uint64(b), b[9:9+int(b[8])]
		if b = b[9+len(v):]; !wanted[key] {
			continue
		}
		s := span{key: key, to: h.at - int64(v.next())}
		s.from = s.to - int64(v.next())
		for i, mask := 0, v.next(); i < figureCount; i++ {
			if mask&(1<<i) != 0 {
				s.figures[i] = v.next()
			}
		}
		s.id = v.next()
		visit(h, &s)
	}
}
