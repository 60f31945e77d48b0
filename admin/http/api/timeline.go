package api

import (
	"strconv"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// getTimeline returns the rates and depths of the past. A gap has only its timestamp.
func getTimeline(c *call) (any, error) {
	in := &adminv1.GetTimelineRequest{Vhost: c.query.Get("vhost"), Queue: c.query.Get("queue")}
	if name := c.query.Get("exchange"); name == "amq.default" {
		in.Exchange = new(string)
	} else if name != "" {
		in.Exchange = &name
	}
	if err := c.numbers(map[string]*uint32{"age": &in.AgeSeconds, "step": &in.StepSeconds}); err != nil {
		return nil, err
	}
	r, err := adminv1.NewDiagnosticServiceClient(c.admin).GetTimeline(c.ctx(), in)
	if err != nil {
		return nil, err
	}
	points := make([]*object, len(r.GetPoints()))
	for i, p := range r.GetPoints() {
		at := p.GetTime().AsTime().UnixMilli()
		if points[i] = obj("timestamp", at); p.GetKnownSeconds() > 0 {
			points[i] = obj("timestamp", at, "known_seconds", p.GetKnownSeconds(), "partial", p.GetPartial(),
				"messages_ready", p.GetMessagesReady(), "messages_unacknowledged", p.GetMessagesUnacknowledged(),
				"publish", p.GetPublished(), "deliver_get", p.GetDelivered(), "ack", p.GetAcknowledged(), "redeliver", p.GetRedelivered(),
				"discard", p.GetDiscarded(), "return_unroutable", p.GetReturned(), "drop_unroutable", p.GetDropped(), "route", p.GetRouted())
		}
	}
	return obj("points", points, "problem", orNull(r.GetProblem())), nil
}

// numbers reads optional parameters by name.
func (c *call) numbers(into map[string]*uint32) error {
	for name, to := range into {
		if text := c.query.Get(name); text != "" {
			n, err := strconv.ParseUint(text, 10, 32)
			if err != nil {
				return bad("%s: got %q, want a number", name, text)
			}
			*to = uint32(n)
		}
	}
	return nil
}
