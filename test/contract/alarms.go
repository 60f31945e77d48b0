package contract

import (
	"slices"
	"strings"
	"time"
)

// AlarmTime is how long a shortage may last until all nodes block their publishers.
const AlarmTime = 2 * time.Second

// windowOverrun is how many bytes a node takes from a client of AMQP 1.0 after it has closed the
// session's window. The message that crosses that limit may be as large again.
const windowOverrun = 2 << 20

// An AlarmProbe is what two new connections have met during an alarm.
type AlarmProbe struct {
	Span
	Node     string
	Resource string // that is short: "memory" or "disk"
	Told     string // the reason of connection.blocked that the publishing one got
	Queue    string
	Served   bool // the other one could get from Queue
}

// CheckAlarms requires that an alarm stops each connection after one batch, that publishers learn
// why, and that consumers continue. It takes the lock.
func (h *History) CheckAlarms(probes []AlarmProbe) {
	for _, i := range h.Incidents {
		if i.Effect&Alarm == 0 {
			continue
		}
		for _, p := range probes {
			if i.From < p.From && p.From < i.To {
				h.Judge("alarm", strings.Contains(p.Told, p.Resource), h.unheard(i, p.Span, p.Node), "a publisher was not told of the shortage: %+v", p)
				h.Judge("alarm", p.Served, h.Troubled(p.Span) || h.During(p.Span, Slow) || h.movedOnRequest(p.Queue, p.Span), "a consumer was not served: %+v", p)
			}
		}
		for _, q := range h.Queues {
			first, bytes := map[*Connection]*Publish{}, map[*Connection]int{}
			for _, p := range q.Publishes {
				if p.From < i.From+AlarmTime || p.From >= i.To {
					continue
				}
				// A node blocks a connection as soon as it publishes, and handles what it has read by then.
				if first[p.By] == nil {
					first[p.By] = p
				}
				bytes[p.By] += p.Size
				if p.From > first[p.By].From && (p.By.Protocol != AMQP10 || bytes[p.By] > 2*windowOverrun) {
					h.Judge("alarm", p.Outcome != Confirmed || p.To >= i.To, h.unheard(i, Span{first[p.By].From, min(p.To, i.To)}, p.By.Node),
						"a publish was confirmed during %v: %v", i, p)
				}
			}
		}
	}
}

// unheard reports whether a node may not know of an alarm during s, because another incident strikes
// it or the node that is short.
func (h *History) unheard(alarm *Incident, s Span, node string) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		if i.Effect&Switch != 0 && i.Overlaps(alarm.Felt()) { // the alarm may be the other cluster's
			return true
		}
		return i.Effect&Losses&^Drain != 0 && i.Effect&Alarm == 0 && s.Overlaps(Span{i.From, i.To + 2*AlarmTime}) &&
			(i.strikes(node) || slices.ContainsFunc(alarm.Nodes, i.strikes))
	})
}
