package federation

import (
	"bytes"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

// IsOwn reports whether a queue or an exchange with these arguments is a buffer, a mirror exchange
// or a detour. The link that has declared it may run in another cluster, or in RabbitMQ.
func IsOwn(arguments []byte) bool {
	if !bytes.Contains(arguments, []byte(purpose.Name)) {
		return false
	}
	v, _ := table(arguments).Get(purpose.Name)
	return v.Equal(purpose.Value)
}

// SourceOf returns the exchange whose messages the buffer q holds, or nil. A link declares that too.
func SourceOf(s *meta.State, q *meta.Queue) *meta.Exchange {
	rest, ok := strings.CutPrefix(q.Name, bufferPrefix)
	if !ok || !IsOwn(q.Arguments) {
		return nil
	}
	for i := range len(rest) { // the name of the exchange may have an arrow itself
		if !strings.HasPrefix(rest[i:], bufferArrow) {
			continue
		}
		if x := s.Exchange(q.VHost, rest[:i]); x != nil {
			return x
		}
	}
	return nil
}

// UpstreamQueues returns the queues of s that the links of a vhost declare, by the queue that they
// feed. Hosts are not compared, because any name may lead to this cluster. Nothing marks a queue that
// a link of another cluster has declared.
func UpstreamQueues(s *meta.State, vhost string) map[*meta.Queue][]*meta.Queue {
	if !hasUpstreams(s, vhost) {
		return nil
	}
	all, p := map[*meta.Queue][]*meta.Queue{}, newPlanner(nil, s, vhost)
	for q := range s.QueuesIn(vhost) {
		for _, l := range p.links("queue", q.Name, p.policies.ForQueue(q.Name, q.Type)) {
			for _, u := range l.upstream.uris {
				if source := s.Queue(u.VHost, l.Source); source != nil && source != q {
					all[q] = append(all[q], source)
				}
			}
		}
	}
	return all
}

// Buffered returns the links of a vhost that delete a buffer at their upstream when they end.
func Buffered(s *meta.State, vhost string) (list []Details) {
	if !hasUpstreams(s, vhost) {
		return nil
	}
	p := newPlanner(nil, s, vhost)
	for x := range s.ExchangesIn(vhost) {
		for _, l := range p.linksOf(x) {
			if l.upstream.Enabled() && !l.upstream.keepBuffer {
				list = append(list, l.Details)
			}
		}
	}
	return list
}

// Needs reports whether p is the upstream of the link, or a set that may select it.
func (d Details) Needs(p *meta.Parameter) bool {
	return (p.Component == upstreamKey && p.Name == d.Upstream) || p.Component == setKey
}
