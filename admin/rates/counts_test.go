package rates

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestEachKindHasItsField(t *testing.T) {
	t.Parallel()
	n := msgstat.Counts{msgstat.Published: 1, msgstat.Confirmed: 2, msgstat.Returned: 3, msgstat.Dropped: 4, msgstat.Delivered: 50,
		msgstat.Got: 60, msgstat.Acknowledged: 7, msgstat.Rejected: 8, msgstat.DeliveredNoAck: 9, msgstat.GotNoAck: 10,
		msgstat.GotNothing: 11, msgstat.Redelivered: 12, msgstat.Routed: 13}
	counts := &adminv1.MessageCounts{Published: 1, Confirmed: 2, Returned: 3, Dropped: 4, Delivered: 59, Got: 70, Acknowledged: 7,
		Rejected: 8, DeliveredAutoAck: 9, GotAutoAck: 10, GetEmpty: 11, Redelivered: 12, Routed: 13}
	if got := Show(n); !proto.Equal(got, counts) || Counts(got) != n {
		t.Errorf("got %v and back %v, want %v and %v", got, Counts(got), counts, n)
	}
	rates := &adminv1.MessageRates{Published: 1, Confirmed: 2, Returned: 3, Dropped: 4, Delivered: 59, Got: 70, Acknowledged: 7,
		Rejected: 8, DeliveredAutoAck: 9, GotAutoAck: 10, GetEmpty: 11, Redelivered: 12, Routed: 13}
	if half := growth(&n, new(msgstat.Counts), 2*time.Second); !proto.Equal(Sum(half, half), rates) {
		t.Errorf("got %v, want %v", Sum(half, half), rates)
	}
}

func TestSumAddsNestedNumbers(t *testing.T) {
	t.Parallel()
	a := &adminv1.VHost{Name: "a", Connections: 1}
	b := &adminv1.VHost{Name: "b", Tags: []string{"t"}, Connections: 2, Rates: &adminv1.MessageRates{Ready: -1.5}}
	want := &adminv1.VHost{Name: "a", Connections: 5, Rates: &adminv1.MessageRates{Ready: -3}}
	if got := Sum(Sum(a, b), b); !proto.Equal(got, want) || a.Connections != 1 || Sum(nil, b) != b || Sum(a, nil) != a {
		t.Errorf("got %v from %v and %v, want %v", got, a, b, want)
	}
}
