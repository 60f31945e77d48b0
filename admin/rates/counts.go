package rates

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// apiKinds are the fields of MessageCounts and MessageRates, in order. There, Delivered and Got
// include their twins without acknowledgement, and Confirmed includes Refused.
var apiKinds = [...]msgstat.Kind{msgstat.Published, msgstat.Confirmed, msgstat.Returned, msgstat.Dropped, msgstat.Delivered, msgstat.Got,
	msgstat.Acknowledged, msgstat.Rejected, msgstat.DeliveredNoAck, msgstat.GotNoAck, msgstat.GotNothing, msgstat.Redelivered, msgstat.Routed}

type fields[N uint64 | float64] [len(apiKinds)]*N

func countFields(m *adminv1.MessageCounts) fields[uint64] {
	return fields[uint64]{&m.Published, &m.Confirmed, &m.Returned, &m.Dropped, &m.Delivered, &m.Got,
		&m.Acknowledged, &m.Rejected, &m.DeliveredAutoAck, &m.GotAutoAck, &m.GetEmpty, &m.Redelivered, &m.Routed}
}

func rateFields(m *adminv1.MessageRates) fields[float64] {
	return fields[float64]{&m.Published, &m.Confirmed, &m.Returned, &m.Dropped, &m.Delivered, &m.Got,
		&m.Acknowledged, &m.Rejected, &m.DeliveredAutoAck, &m.GotAutoAck, &m.GetEmpty, &m.Redelivered, &m.Routed}
}

func (f fields[N]) add(v msgstat.Values[N]) {
	v[msgstat.Delivered] += v[msgstat.DeliveredNoAck]
	v[msgstat.Got] += v[msgstat.GotNoAck]
	v[msgstat.Confirmed] += v[msgstat.Refused]
	for i, k := range apiKinds {
		*f[i] += v[k]
	}
}

func (f fields[N]) values() (v msgstat.Values[N]) {
	for i, k := range apiKinds {
		v[k] = *f[i]
	}
	v[msgstat.Delivered] -= v[msgstat.DeliveredNoAck]
	v[msgstat.Got] -= v[msgstat.GotNoAck]
	return v
}

// Counts converts m, which may be nil.
func Counts(m *adminv1.MessageCounts) msgstat.Counts {
	return countFields(cmp.Or(m, &adminv1.MessageCounts{})).values()
}

// Values converts m, which may be nil.
func Values(m *adminv1.MessageRates) msgstat.Values[float64] {
	return rateFields(cmp.Or(m, &adminv1.MessageRates{})).values()
}

// Message converts n for the admin API.
func Message(n msgstat.Counts) *adminv1.MessageCounts {
	m := new(adminv1.MessageCounts)
	countFields(m).add(n)
	return m
}

// Show is like Message, but returns nil if all fields would be 0.
func Show(n msgstat.Counts) *adminv1.MessageCounts {
	if n[msgstat.GivenUp], n[msgstat.Discarded] = 0, 0; n == (msgstat.Counts{}) {
		return nil
	}
	return Message(n)
}

// ExchangeCounts returns the counts that the admin API shows of an exchange.
func ExchangeCounts(t cluster.ExchangeTraffic) msgstat.Counts {
	return msgstat.Counts{msgstat.Published: t.In, msgstat.Routed: t.Out}
}

// growth returns rates, nil if nothing changed. Counts may dip while their source is closing.
func growth(n, before *msgstat.Counts, passed time.Duration) *adminv1.MessageRates {
	if *n == *before || passed <= 0 {
		return nil
	}
	var v msgstat.Values[float64]
	for k := range n {
		v[k] = max(slope(n[k], before[k], passed), 0)
	}
	m := new(adminv1.MessageRates)
	rateFields(m).add(v)
	return m
}

// Sum adds the stats of two nodes: their counts and rates, also in nested messages. Other fields are
// those of a. If one of the two is nil, it returns the other. It changes neither.
func Sum[M proto.Message](a, b M) M {
	if !a.ProtoReflect().IsValid() {
		return b
	}
	if b.ProtoReflect().IsValid() {
		a = proto.CloneOf(a)
		add(a.ProtoReflect(), b.ProtoReflect())
	}
	return a
}

func add(sum, m protoreflect.Message) {
	for f, v := range m.Range {
		switch v := v.Interface().(type) {
		case uint64:
			sum.Set(f, protoreflect.ValueOf(sum.Get(f).Uint()+v))
		case float64:
			sum.Set(f, protoreflect.ValueOf(sum.Get(f).Float()+v))
		case protoreflect.Message:
			add(sum.Mutable(f).Message(), v)
		}
	}
}
