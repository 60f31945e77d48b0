package main

import (
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// messageRate shows messages per second, over the last seconds.
func messageRate[T interface{ GetRates() *adminv1.MessageRates }](name string, of func(*adminv1.MessageRates) float64) output.Column[T] {
	return output.Column[T]{Name: name, Get: func(x T) any { return rounded(of(x.GetRates())) }, Extra: true}
}

// messageRates are the rate columns of queues, connections and channels.
func messageRates[T interface{ GetRates() *adminv1.MessageRates }]() output.Columns[T] {
	return output.Columns[T]{
		messageRate[T]("publish_rate", (*adminv1.MessageRates).GetPublished),
		messageRate[T]("deliver_rate", deliverRate),
		messageRate[T]("ack_rate", (*adminv1.MessageRates).GetAcknowledged),
		messageRate[T]("redeliver_rate", (*adminv1.MessageRates).GetRedelivered),
	}
}

func deliverRate(r *adminv1.MessageRates) float64 { return r.GetDelivered() + r.GetGot() }
