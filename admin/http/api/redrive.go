package api

import (
	"errors"
	"io"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// mostRedriven bounds one request, so that it ends before the client times out.
const mostRedriven = 1000

func redrive(c *call) (any, error) {
	f := c.fields("count")
	r := &adminv1.RedriveMessagesRequest{Vhost: c.params["vhost"], Name: c.params["name"]}
	count := f.number("count")
	if count < 1 || count > mostRedriven {
		f.refuse("count: got %d, want 1 to %d", count, mostRedriven)
	}
	r.Count = uint64(count)
	r.DryRun = f.flag("dry_run")
	if f.values["exchange"] != nil {
		r.Exchange = new(f.text("exchange"))
	}
	if f.err != nil {
		return nil, f.err
	}
	progress, err := adminv1.NewQueueServiceClient(c.admin).RedriveMessages(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	last := &adminv1.RedriveMessagesResponse{}
	for {
		p, err := progress.Recv()
		if errors.Is(err, io.EOF) {
			return obj("sent", last.GetSent(), "skipped", last.GetSkipped(), "reason", last.GetReason()), nil
		}
		if err != nil {
			return nil, asReply(err)
		}
		last = p
	}
}
