package contract

import (
	"fmt"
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

func (p AlarmProbe) String() string {
	return fmt.Sprintf("%v on %s, short of %s, told %q, served from %s: %t", p.Span, p.Node, p.Resource, p.Told, p.Queue, p.Served)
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
				// A node that still counts as slow takes a round trip for each command.
				slow := h.During(p.Span, Slow) || h.During(Span{p.From - slowVerdict, p.To}, Sicken, p.Node)
				h.Judge("alarm", p.Served, h.Troubled(p.Span) || slow || h.movedOnRequest(p.Queue, p.Span), "a consumer was not served: %+v", p)
			}
		}
		for _, q := range h.Queues {
			h.checkBlocked(i, q)
		}
	}
}

// checkBlocked judges the publishers of q during an alarm. Each connection counts as one case, because
// one that is blocked sends far less than one that is not.
func (h *History) checkBlocked(alarm *Incident, q *Queue) {
	first, bytes, counted := map[*Connection]*Publish{}, map[*Connection]int{}, map[*Connection]bool{}
	sent := map[string]bool{}
	for _, p := range q.Publishes {
		resent := p.QoS == 2 && sent[p.ID]
		sent[p.ID] = true
		if p.From < alarm.From+AlarmTime || p.From >= alarm.To {
			continue
		}
		if resent && first[p.By] == nil { // a session that has the message already only answers
			continue
		}
		// A node blocks a connection as soon as it publishes, and handles what it has read by then.
		if first[p.By] == nil {
			first[p.By] = p
		}
		bytes[p.By] += p.Size
		if p.From <= first[p.By].From || (p.By.Protocol == AMQP10 && bytes[p.By] <= 2*windowOverrun) {
			continue
		}
		held := p.Outcome != Confirmed || p.To >= alarm.To
		excused := h.unheard(alarm, Span{first[p.By].From, min(p.To, alarm.To)}, p.By.Node)
		if !counted[p.By] || (!held && !excused) {
			counted[p.By] = true
			h.Judge("alarm", held, excused, "a publish was confirmed during %v: %v", alarm, p)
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
		return i.Effect&Losses != 0 && i.Effect&Alarm == 0 && s.Overlaps(Span{i.From, i.To + 2*AlarmTime}) &&
			(i.strikes(node) || slices.ContainsFunc(alarm.Nodes, i.strikes))
	})
}
